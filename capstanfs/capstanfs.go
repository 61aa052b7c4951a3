package capstanfs

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/logs"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// Options are the arguments of [Connect]. The zero value finds the cluster as `capstan mount` does.
type Options struct {
	// Conf is the configuration file, which also names the key. The default is $CAPSTAN_CONF, or
	// else the system's file.
	Conf string
	// Root is the directory that the FS calls "/". The default is the path of the key, if it has one.
	Root string
	// LazyIO buffers writes to files that other clients use, until Sync or Close.
	LazyIO bool
	// Log receives warnings, such as of a lost connection. By default they are dropped.
	Log io.Writer
}

// FS is a session with a cluster, and its cache. A process usually needs only one.
type FS struct{ session *vfs.Session }

// Connect opens a session. ctx limits only this call.
func Connect(ctx context.Context, o Options) (*FS, error) {
	c, err := conf.Load(conf.Find(o.Conf))
	if err != nil {
		return nil, err
	}
	if len(c.MonAddrs) == 0 {
		return nil, fmt.Errorf("%s names no monitors: set mon_addrs", c.Path)
	}
	c.Wrong = conf.Default().Wrong
	log, err := logs.New("warn", cmp.Or(o.Log, io.Discard))
	if err != nil {
		return nil, err
	}
	env, err := connect.NewEnv(c, log)
	if err != nil {
		return nil, err
	}
	s, err := vfs.Connect(ctx, env, filepath.Base(os.Args[0]), o.Root)
	if err != nil {
		return nil, err
	}
	s.Client.ForceLazyIO(o.LazyIO)
	s.Client.SetAsync(true)
	return &FS{s}, nil
}

// Close waits for the calls in progress, makes all changes durable and ends the session. Later calls,
// also on open files, fail with [fs.ErrClosed]. If ctx ends first, changes may be lost.
//
// A program that exits without Close loses its buffered writes and its last changes of names, and
// other clients wait until its session has expired.
func (fsys *FS) Close(ctx context.Context) error {
	if err := fsys.session.Close(ctx); err != nil {
		return fmt.Errorf("close the session: %w", err)
	}
	return nil
}

// Sync makes all changes so far durable.
func (fsys *FS) Sync(ctx context.Context) error {
	return pathError("sync", "/", fsys.session.Do("sync", func(c *vfs.Call) error {
		if err := c.Client.Sync(ctx); err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		return nil
	}))
}

// do runs an operation on the path name.
func (fsys *FS) do(op, name string, run func(*vfs.Call) error) error {
	return pathError(op, name, fsys.session.DoPath(op, run))
}

// on runs an operation on the inode of name.
func (fsys *FS) on(op, name string, follow bool, run func(*vfs.Call, *vfs.Node) error) error {
	return fsys.do(op, name, func(c *vfs.Call) error {
		n, err := c.Resolve(name, follow)
		if err != nil {
			return err
		}
		return run(c, n)
	})
}

func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}
