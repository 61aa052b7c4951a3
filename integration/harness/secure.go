package harness

import (
	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
)

// Secure makes a cluster that requires TLS and keys. CAPSTAN_TEST_SECURE=1 makes it the default.
func Secure() Option { return func(o *options) { o.secure = true } }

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
