package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/monlist"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// enrolTimeout leaves time to start the first server after `join` was typed.
const enrolTimeout = 30 * time.Second

// Setup describes a host that creates or joins a cluster.
type Setup struct {
	Dir       string
	Name      string // empty: the host name
	Advertise string // HOST or HOST:PORT; for Join, empty: the address that reaches the monitors
	OSDs      []string
	OSDDBs    []string // DEVICE=DIRECTORY
	Client    bool

	SecretFrom secret.Source // empty: what the directory remembers, or no encryption

	// Succeeds, for Join, is a server that has lost its directory. This one takes its record, and with it its
	// name and monitor. A disk that it lists was in that directory, and is replaced by a blank one.
	Succeeds *mon.Server
}

// ConfPath is the host's configuration file.
func (o Setup) ConfPath() string { return filepath.Join(o.Dir, confName) }

// Complete reports whether Init or Join has finished setting up a server in the directory.
func (o Setup) Complete() bool {
	s, err := loadState(o.Dir)
	return err == nil && s.Joined && exists(o.ConfPath())
}

// locked completes the options and runs f while no other process uses the directory.
func (o *Setup) locked(f func() error) (err error) {
	if o.Dir == "" {
		return errors.New("--dir is empty")
	}
	if o.Dir, err = fullpath.Of(o.Dir); err != nil {
		return err
	}
	if o.Name == "" {
		if o.Name, err = os.Hostname(); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return err
	}
	lock, err := datadir.Lock(o.Dir)
	if err != nil {
		return err
	}
	return errors.Join(f(), lock.Close())
}

// checkUnused refuses a directory with a configuration, or with a daemon's data that has lost it.
func (o Setup) checkUnused() error {
	if _, err := os.Readlink(o.ConfPath()); err == nil { // it leads nowhere while the host is locked
		return o.errUsed(confName)
	}
	for _, pattern := range []string{confName, datadir.MetaFile, "*/" + datadir.MetaFile} {
		found, err := fs.Glob(os.DirFS(o.Dir), pattern)
		if err != nil {
			return err
		}
		if found != nil {
			return o.errUsed(found[0])
		}
	}
	return nil
}

func (o Setup) errUsed(file string) error {
	return fmt.Errorf("%s already belongs to a cluster (it holds %s) and was left unchanged: `capstan server` runs it, and `capstan auth token` prints a join token", o.Dir, file)
}

// newState checks the options of a server.
func (o Setup) newState() (*state, error) {
	if err := mon.CheckName(o.Name); err != nil {
		return nil, fmt.Errorf("--name: %w", err)
	}
	addr, err := netaddr.Monitor(o.Advertise)
	if err == nil {
		err = netaddr.CheckLocal(addr)
	}
	if err != nil {
		return nil, fmt.Errorf("--advertise: %w", err)
	}
	s := &state{dir: o.Dir, Format: stateFormat, ID: rand.Text(), Name: o.Name, Addr: addr}
	s.encrypted = o.SecretFrom != "" || encryption.HasKey(o.Dir)
	if err := s.addDisks(o.OSDs, wire.UUID{}); err != nil {
		return s, err
	}
	return s, s.placeDatabases(o.OSDDBs)
}

// Init creates a cluster of one server and returns a join token. It starts nothing.
func Init(ctx context.Context, o Setup, tokenTTL time.Duration) (token string, err error) {
	if err := o.checkUnused(); err != nil { // before the lock, which a running server holds
		return "", err
	}
	err = o.locked(func() error {
		s, err := o.newState()
		if err = cmp.Or(o.checkUnused(), err); err != nil {
			return err
		}
		if err := encryption.OpenHost(ctx, o.Dir, o.SecretFrom); err != nil {
			return err
		}
		s.Founder, s.Joined, s.Monitor = true, true, true
		c := conf.Default()
		c.Cluster, c.MonAddrs = connect.NewClusterID(), []string{s.Addr}
		if token, err = createKeys(c, s, tokenTTL); err != nil {
			return err
		}
		if err := s.save(); err != nil {
			return err
		}
		return encryption.SaveConf(c, o.Dir)
	})
	return token, err
}

func createKeys(c *conf.Config, s *state, tokenTTL time.Duration) (token string, err error) {
	seed, err := auth.NewSeed(c.Cluster)
	if err != nil {
		return "", err
	}
	if c.AuthKey, err = seed.AddKey(wire.Identity{Name: "admin", Role: wire.RoleAdmin}); err != nil {
		return "", err
	}
	if c.AuthDaemonKey, err = seed.AddKey(wire.Identity{Name: auth.KeyName("server", s.Name), Role: wire.RoleDaemon}); err != nil {
		return "", err
	}
	if token, err = seed.AddToken(c.MonAddrs, tokenTTL); err != nil {
		return "", err
	}
	return token, seed.Save(encryption.PrivateDir(s.dir))
}

// Join enrols a host and returns its name. Repeating it completes or confirms an earlier attempt.
func Join(ctx context.Context, o Setup, token string) (name string, err error) {
	parsed, err := auth.ParseToken(token)
	if err != nil {
		return "", err
	}
	if err := o.Unlock(ctx); err != nil {
		return "", err
	}
	if s, err := loadState(o.Dir); err == nil && s.Joined && exists(o.ConfPath()) {
		_, err := o.enrolled(parsed) // without the lock, which a running server holds
		return s.Name, cmp.Or(err, o.checkUnchanged(s))
	}
	err = o.locked(func() error {
		if o.Client {
			name = o.Name
			_, err := o.enrol(ctx, token, parsed)
			return err
		}
		name, err = o.joinServer(ctx, token, parsed)
		return err
	})
	return name, err
}

// checkUnchanged refuses options of a repeated join that would have no effect.
func (o Setup) checkUnchanged(s *state) error {
	if addr, err := netaddr.Monitor(cmp.Or(o.Advertise, s.Addr)); err != nil || !netaddr.Same(addr, s.Addr) || !strings.HasPrefix(s.Name, o.Name) {
		return fmt.Errorf("%s has already joined as %s at %s: the name cannot change, and `capstan server set-address` changes the address", o.Dir, s.Name, s.Addr)
	}
	if o.SecretFrom != "" && !s.encrypted {
		return fmt.Errorf("%s has already joined: encrypt it with `capstan server --secret-from`", o.Dir)
	}
	for _, path := range o.OSDs {
		if abs, err := fullpath.Of(path); err != nil || s.findDisk(abs) < 0 {
			return fmt.Errorf("%s has already joined: add the disk with `capstan server --osd %s`", o.Dir, printable.Word(path))
		}
	}
	for _, value := range o.OSDDBs {
		if d, dir, err := s.parseDatabase(value); err != nil || d.DB != dir {
			return fmt.Errorf("%s has already joined: use `capstan server --osd-db %s`", o.Dir, printable.Word(value))
		}
	}
	return nil
}

func (o Setup) joinServer(ctx context.Context, token string, parsed auth.Token) (string, error) {
	route, err := netaddr.RouteTo(parsed.Addrs)
	if err != nil {
		return "", err
	}
	o.Advertise = cmp.Or(o.Advertise, route.Source.String())
	s, err := o.newState()
	if err = cmp.Or(route.CheckReachable(o.Advertise), err); err != nil {
		return "", err
	}
	if former := o.Succeeds; former != nil {
		s.ID = former.ID
		for _, d := range former.Disks {
			s.Disks = append(s.Disks, &disk{Disk: d})
		}
	} else if earlier, err := loadState(o.Dir); err == nil {
		s.ID = earlier.ID // the monitors may have registered it
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	c, err := o.enrol(ctx, token, parsed)
	if err != nil {
		return "", err
	}
	env, err := connect.ToolEnv(c)
	if err == nil {
		err = s.register(ctx, env, false)
	}
	return s.Name, err
}

// enrol trades the token for a key and writes the configuration, unless there is one.
func (o Setup) enrol(ctx context.Context, token string, parsed auth.Token) (*conf.Config, error) {
	if exists(o.ConfPath()) {
		if err := encryption.OpenHost(ctx, o.Dir, o.SecretFrom); err != nil {
			return nil, err
		}
		return o.enrolled(parsed)
	}
	if err := o.checkUnused(); err != nil {
		return nil, err
	}
	c := conf.Default()
	kind, role, key := "server", wire.RoleDaemon, &c.AuthDaemonKey
	if o.Client {
		kind, role, key = "client", wire.RoleClient, &c.AuthKey
	}
	fingerprints, err := o.fingerprints(ctx)
	if err != nil {
		return nil, err
	}
	enrolling, cancel := context.WithTimeout(ctx, enrolTimeout)
	defer cancel()
	e, err := auth.Enrol(enrolling, msgr.TCP(), token, auth.KeyName(kind, o.Name), role, fingerprints...)
	if err != nil {
		return nil, err
	}
	// Only now, so that a secret which the monitors refuse leaves no key file.
	if err := encryption.OpenHost(ctx, o.Dir, o.SecretFrom); err != nil {
		return nil, err
	}
	c.Cluster, c.MonAddrs, *key = e.Cluster, monlist.AddrsOf(e.Mons), e.Key
	return c, encryption.SaveConf(c, o.Dir)
}

// enrolled loads an existing configuration, which must be one that this join could have written.
func (o Setup) enrolled(token auth.Token) (*conf.Config, error) {
	c, err := conf.Load(o.ConfPath())
	switch {
	case err != nil:
		return nil, err
	case !token.Matches(cmp.Or(c.AuthDaemonKey, c.AuthKey)):
		return nil, fmt.Errorf("%s has no key of this token's cluster: choose another --dir", o.ConfPath())
	case o.Client != (c.AuthDaemonKey == ""):
		return nil, fmt.Errorf("%s has already joined in another role: a server and a client need a --dir each", o.Dir)
	}
	return c, nil
}

// exists is false only if the name is known to be absent. A link into a locked directory exists.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
