package auth

import (
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/msgr"
)

// Restoring returns a network that reaches daemons while no monitor can renew a certificate. Like a monitor,
// it signs its own with the CA of a backup, and accepts the expired ones of daemons. It must not listen.
func Restoring(network msgr.Network, ring *keyring.Ring) msgr.Network {
	n, secure := network.(*Network)
	if !secure || ring == nil {
		return network
	}
	restoring := *n
	restoring.authority = &Authority{cfg: AuthorityConfig{Lifetime: time.Hour, Now: time.Now}, mon: savedMonitor{ring: ring}}
	return &restoring
}

// savedMonitor has what Authority.answer needs to renew a certificate.
type savedMonitor struct {
	Monitor // nil
	ring    *keyring.Ring
}

func (m savedMonitor) Ring() *keyring.Ring      { return m.ring }
func (savedMonitor) Leading() bool              { return false }
func (savedMonitor) Mons() []clustermap.MonInfo { return nil }
