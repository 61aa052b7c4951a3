// Package audit is `capstan audit`. It turns the audit of a tree on and off (cluster.go, roots.go), reads the logs of
// the ranks (reader.go), and prints the records of a path (target.go, report.go).
package audit

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Patience limits the wait for one object.
const Patience = time.Minute

// Cluster is an administrator's connection.
type Cluster struct {
	session *vfs.Session
	admin   *adminc.Client
	mons    *monc.Client
	objects *objecter.Objecter
}

// Connect needs an admin key, unless the cluster has no keys. The daemons check that too.
func Connect(ctx context.Context, e *connect.Env) (*Cluster, error) {
	if key := auth.IdentityOf(e.Net); key != nil && key.Role < wire.RoleAdmin {
		return nil, fmt.Errorf("permission denied: the audit needs an admin key, and %q is a client key; %s", key.Name, admin.HowToAdminister)
	}
	peer := msgr.Peer{Instance: connect.NewInstance(wire.KindTool, 0)}
	mons, err := e.DialMonitorsAs(ctx, peer.Instance)
	if err != nil {
		return nil, err
	}
	session, err := vfs.Connect(ctx, e, "audit", "")
	if err != nil {
		mons.Close()
		return nil, err
	}
	peer.Cluster = mons.OSDMap().Cluster
	objects := objecter.New(objecter.Config{Net: e.Net, Maps: mons, Self: peer, Log: e.Log})
	return &Cluster{session: session, admin: e.Admin(ctx, ""), mons: mons, objects: objects}, nil
}

// Close ends the connection.
func (c *Cluster) Close(ctx context.Context) error {
	c.objects.Close()
	c.mons.Close()
	return c.session.Close(ctx)
}

func (c *Cluster) caller(ctx context.Context) *client.Caller {
	return &client.Caller{UID: c.session.Creds.UID, GID: c.session.Creds.GID, PID: uint32(syscall.Getpid()), Op: "audit",
		Cancel: ctx.Done()}
}

// do runs one operation on an object of the log, and returns its result.
func (c *Cluster) do(ctx context.Context, object string, op wire.ObjOp) (wire.ObjResult, error) {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	id := wire.ObjectID{Pool: c.mons.FSMap().MetaPool, Name: object}
	result, err := c.objects.Do(ctx, id, []wire.ObjOp{op}, objecter.Options{FullTry: true})
	if err == nil && result.Errno != 0 {
		err = syscall.Errno(result.Errno)
	}
	if err != nil {
		return wire.ObjResult{}, fmt.Errorf("%v the object %s: %w", op.Kind, object, err)
	}
	if len(result.Ops) == 0 {
		return wire.ObjResult{}, nil
	}
	return result.Ops[0], nil
}

// Set durably gives a directory a value of auditlog.Xattr, and returns what that reads as afterwards.
func (c *Cluster) Set(ctx context.Context, dir Target, value string) (string, error) {
	if dir.ino == 0 {
		return "", syscall.ENOENT
	}
	if value == auditlog.On {
		if err := c.prepare(ctx, dir.ino); err != nil {
			return "", err
		}
	}
	fs := c.session.Client
	if err := fs.Setxattr(c.caller(ctx), dir.ino, auditlog.Xattr, []byte(value), 0); err != nil {
		return "", err
	}
	state, err := fs.Getxattr(c.caller(ctx), dir.ino, auditlog.Xattr)
	err = errors.Join(err, fs.Sync(ctx))
	if err == nil && value == auditlog.Off {
		err = c.removeRoot(ctx, dir.ino)
	}
	return string(state), err
}

func (c *Cluster) prepare(ctx context.Context, dir wire.Ino) error {
	daemons := map[string]bool{}
	for _, name := range c.admin.Names("mds.") {
		daemons[name] = true
	}
	for _, v := range c.admin.DaemonVersions(ctx) {
		if daemons[v.Name] && v.Level != 0 && v.Level < wire.Level5 {
			return fmt.Errorf("%s is older than version 0.5.0, and would record nothing: upgrade it first", v.Name)
		}
	}
	return c.addRoot(ctx, dir)
}
