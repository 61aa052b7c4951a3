package localmount

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/internal/shell/admin"
)

// A mount's control socket corresponds to a daemon's admin socket. It is named after the mount's
// device number.

// ControlDir holds the control sockets of this user's mounts.
func ControlDir() string {
	if os.Geteuid() == 0 {
		return "/run/capstan"
	}
	if d := os.Getenv("XDG_RUNTIME_DIR"); filepath.IsAbs(d) {
		return filepath.Join(d, "capstan")
	}
	return fmt.Sprintf("/tmp/capstan-%d", os.Geteuid())
}

// ControlSocket is the socket of the mount with device number dev (major:minor).
func ControlSocket(dev string) string {
	return filepath.Join(ControlDir(), "mount-"+strings.ReplaceAll(dev, ":", "-")+".sock")
}

// MakePrivateDir creates a directory for this user alone. It refuses an existing one that another
// user owns or can write to.
func MakePrivateDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR || int(st.Uid) != os.Geteuid() || st.Mode&0o022 != 0 {
		return fmt.Errorf("%s belongs to somebody else or can be written by others: remove it", dir)
	}
	return nil
}

// OfCluster returns the cluster's mounts on this host that answer this user.
func OfCluster(ctx context.Context, cluster string) []Info {
	all, err := List()
	if err != nil {
		return nil
	}
	var wg sync.WaitGroup
	theirs := make([]bool, len(all))
	for i, m := range all {
		if m.MayBelongTo(cluster) {
			wg.Go(func() {
				var st struct{ Cluster string }
				theirs[i] = Ask(ctx, ControlSocket(m.Dev), "status", &st) == nil && st.Cluster == cluster
			})
		}
	}
	wg.Wait()
	var out []Info
	for i, m := range all {
		if theirs[i] {
			out = append(out, m)
		}
	}
	return out
}

// Points lists where a cluster is mounted on this host.
func Points(ctx context.Context, cluster string) []string {
	at := []string{}
	for _, m := range OfCluster(ctx, cluster) {
		at = append(at, m.Point)
	}
	return at
}

// SyncTimeout bounds one `capstan sync`, which fails if data is not durable by then.
const SyncTimeout = 60 * time.Second

// Sync makes all writes durable on the mount that contains path. It flushes the kernel's dirty
// pages, then the client's buffers.
func Sync(ctx context.Context, path string) (json.RawMessage, error) {
	m, err := Holding(path)
	if err != nil {
		return nil, err
	}
	f, err := openForSyncfs(path)
	if err != nil {
		return nil, err
	}
	kernelErr := unix.Syncfs(int(f.Fd()))
	_ = f.Close()
	var result json.RawMessage
	if m.HasControlSocket() {
		result, err = admin.Call(ctx, ControlSocket(m.Dev), "sync", OwnSyncRequest())
	} else {
		result, err = m.syncThrough(path)
	}
	if err != nil || kernelErr == nil {
		return result, err
	}
	// The kernel reports anybody's failed write-back. From version 0.7.0 the mount knows whose it was.
	if _, err := ReadJSON[int](path, userxattr.Flush); err != nil {
		return nil, fmt.Errorf("syncfs %s: %w", path, kernelErr)
	}
	return result, nil
}

// openForSyncfs opens a file or directory. For a FIFO, socket or device it opens the directory that holds it,
// since their own open may wait, fail or act on the device.
func openForSyncfs(path string) (*os.File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		resolved, err := filepath.EvalSymlinks(path)
		if err != nil {
			return nil, err
		}
		path = filepath.Dir(resolved)
	}
	return os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0) // a FIFO may have taken the name meanwhile
}

// SyncRequest is the optional argument of the control command "sync". Mounts before version 0.7.0 ignore it.
type SyncRequest struct {
	FlushOnly bool `json:"flush_only"` // earlier losses are no error
	// Session, if set, is the caller's. The losses of other users and sessions are then no error.
	Session uint32 `json:"session,omitempty"`
	// From is the caller's session too, but every loss is an error. The command "lost" also takes it.
	From uint32 `json:"from,omitempty"`
}

// OwnSyncRequest asks for all losses that this process's session has yet to hear of.
func OwnSyncRequest() SyncRequest {
	session, err := unix.Getsid(0)
	if err != nil {
		return SyncRequest{}
	}
	return SyncRequest{From: uint32(session)}
}

// Flush makes the changes of the mount with a control socket durable. Unlike Sync, it does not fail for earlier
// losses, which must not block an unmount.
func Flush(ctx context.Context, socket string) error {
	_, err := admin.Call(ctx, socket, "sync", SyncRequest{FlushOnly: true})
	return err
}

// ControlSocketOf is the control socket of the mount that path lies on.
func ControlSocketOf(path string) (string, error) {
	m, err := Containing(path)
	if err != nil {
		return "", err
	}
	return ControlSocket(m.Dev), nil
}

// askTimeout keeps a stopped mount from blocking the caller.
const askTimeout = time.Second

// Ask runs a command on a control socket and decodes the result.
func Ask(ctx context.Context, path, cmd string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	v, err := admin.Call(ctx, path, cmd, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(v, into)
}

// Watches answers the control command "watches". It counts the inodes with an inotify watch.
type Watches struct {
	Followed  int64 `json:"followed"`
	Suspended int64 `json:"suspended"` // these miss the changes of other hosts
}
