package treecopy

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/internal/shell/admin"
)

const probeTimeout = 10 * time.Second

// syncer makes the destination durable. One sync at the end is cheapest, but the kernel does not pass
// syncfs to FUSE. A Capstan mount takes the request on its control socket or by an xattr. On any other
// FUSE mount, and on mounts below the root, each file and directory gets an fsync.
type syncer struct {
	root    *node
	dev     uint64
	socket  string
	fuse    bool
	byXattr bool
}

func newSyncer(ctx context.Context, root *node) (*syncer, error) {
	// syncfs reports only the errors that arise after its descriptor was opened.
	if err := root.MakeReadable(); err != nil {
		return nil, inDestination(err)
	}
	var fs unix.Statfs_t
	if err := nofollow.Call("statfs", func() error { return unix.Fstatfs(root.FD, &fs) }); err != nil {
		return nil, inDestination(err)
	}
	s := &syncer{root: root, dev: root.Dev, fuse: fs.Type == unix.FUSE_SUPER_MAGIC}
	if s.fuse {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		socket := localmount.ControlSocket(fmt.Sprintf("%d:%d", unix.Major(s.dev), unix.Minor(s.dev)))
		if _, err := admin.Call(ctx, socket, "status", nil); err == nil {
			s.socket = socket
		} else { // a mount that has the one xattr has the other, and this one waits for nothing
			_, s.byXattr, _ = root.GetXattr(userxattr.Lost)
		}
	}
	return s, nil
}

// needsFsync is false for types that cannot be opened. The fsync of their directory covers them.
func (s *syncer) needsFsync(n *node) bool {
	return (n.Dev != s.dev || s.fuse && s.socket == "" && !s.byXattr) && (n.Kind() == unix.S_IFREG || n.Kind() == unix.S_IFDIR)
}

func (s *syncer) syncAll(ctx context.Context) error {
	if s.socket != "" {
		session, err := unix.Getsid(0)
		if err != nil {
			return err
		}
		_, err = admin.Call(ctx, s.socket, "sync", localmount.SyncRequest{Session: uint32(session)})
		return err
	}
	if s.byXattr {
		_, _, err := s.root.GetXattr(userxattr.Sync)
		return err
	}
	return nofollow.Call("syncfs", func() error { return unix.Syncfs(s.root.FD) })
}
