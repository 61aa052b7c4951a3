package harness

import (
	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
)

// Secure makes a cluster that requires TLS and keys. That is the default for this build's binary.
func Secure() Option { return func(o *options) { o.open = false } }

// Open makes a cluster without TLS and keys, for a test of that mode.
func Open() Option { return func(o *options) { o.open = true } }

// OpenFor is Open if the version that is to use the cluster has no TLS.
func OpenFor(version string) Option { return func(o *options) { o.open = version == "0.1.0" } }

// Network reaches the cluster's daemons, with their own key if they have one.
func (c *Cluster) Network() msgr.Network {
	c.t.Helper()
	cfg, err := conf.Load(c.Conf())
	if err != nil {
		c.t.Fatal(err)
	}
	network, err := auth.DaemonNetwork(msgr.TCP(), cfg, zerolog.Nop())
	if err != nil {
		c.t.Fatal(err)
	}
	return network
}
