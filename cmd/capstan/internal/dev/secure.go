package dev

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/wire"
)

// secure gives a new or stopped cluster a CA, an admin key and one key for all its daemons.
func (d *Cluster) secure() error {
	c := d.Conf
	switch {
	case c.Secure():
		return nil
	case c.HasKey():
		return fmt.Errorf("%s is being secured in place: start it without --secure, then run `capstan auth require`", d.Dir)
	}
	for _, daemon := range d.Status() {
		if daemon.PID != 0 {
			return fmt.Errorf("%s is running as an open cluster: unmount it and run `capstan dev down --dir %s` first, or secure it while it runs with `capstan auth enable`", d.Dir, printable.Word(d.Dir))
		}
	}
	seed, err := auth.NewSeed(c.Cluster)
	if err != nil {
		return err
	}
	seed.Lifetime = c.AuthCertLifetime
	if c.AuthKey, err = seed.AddKey(wire.Identity{Name: "admin", Role: wire.RoleAdmin}); err != nil {
		return err
	}
	if c.AuthDaemonKey, err = seed.AddKey(wire.Identity{Name: "server.dev", Role: wire.RoleDaemon}); err != nil {
		return err
	}
	if err := seed.Save(encryption.PrivateDir(d.Dir)); err != nil {
		return err
	}
	c.Path, c.AuthOptional = d.ConfPath(), false
	return c.Update("auth_optional", "auth_key", "auth_daemon_key")
}
