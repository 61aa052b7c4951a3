package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/units"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/wire"
)

// AskInode asks the ranks for the "caps" or "locks" of an inode, named as by InodeOf. Only the
// authoritative rank answers; during an export there may be none.
func AskInode(ctx context.Context, c *adminc.Client, what, inode string) (json.RawMessage, error) {
	ranks, silent, err := Subtrees(ctx, c)
	if err != nil {
		return nil, err
	}
	v, err := AskOwner(ctx, c, ranks, what, inode)
	if err != nil {
		return nil, errors.Join(append([]error{err}, silent...)...)
	}
	return v, nil
}

// AskOwner is AskInode for a caller that knows the subtrees of at least one rank.
func AskOwner(ctx context.Context, c *adminc.Client, ranks []RankSubtrees, what, inode string) (json.RawMessage, error) {
	if strings.HasPrefix(inode, "/") {
		ranks, inode = belowSubtree(ranks, inode)
	}
	var errs []error
	for _, r := range ranks {
		v, err := c.Call(ctx, r.Daemon, what, inode)
		if err == nil {
			return v, nil
		}
		errs = append(errs, fmt.Errorf("rank %d: %w", r.Rank, err))
	}
	return nil, errors.Join(errs...)
}

// Paths says how the paths of a command are read.
type Paths struct {
	Direct bool // each is one in the file system
}

// InodeNumber is InodeOf, with a path in the volume resolved by the rank that owns it.
func (p Paths) InodeNumber(ctx context.Context, c *adminc.Client, what string) (string, error) {
	inode, err := p.InodeOf(ctx, c, what)
	if err != nil || !strings.HasPrefix(inode, "/") {
		return inode, err
	}
	v, err := AskInode(ctx, c, "caps", inode)
	if err != nil {
		return "", err
	}
	var found struct{ Ino string }
	err = json.Unmarshal(v, &found)
	return found.Ino, err
}

// belowSubtree finds the rank whose subtree is the nearest ancestor of path. It returns the path as
// that rank knows it: the subtree root's inode number followed by the rest.
func belowSubtree(ranks []RankSubtrees, path string) ([]RankSubtrees, string) {
	best, in, owner := -1, path, ranks
	for i, r := range ranks {
		for _, s := range r.Subtrees {
			top := strings.TrimSuffix(s.Path, "/")
			if rest, ok := strings.CutPrefix(path, top); ok && len(top) > best && (rest == "" || rest[0] == '/') {
				best, in, owner = len(top), s.Ino+rest, ranks[i:i+1]
			}
		}
	}
	return owner, in
}

// InodeOf converts a user's argument into what a rank's admin commands accept. An inode number is
// kept. A path on a local mount becomes its inode number, or its path in the volume if the mount
// hangs, which may be why the user asks. Any other path is taken as a path in the volume.
func (p Paths) InodeOf(ctx context.Context, c *adminc.Client, what string) (string, error) {
	if n, err := strconv.ParseUint(units.TrimZeros(what), 0, 64); err == nil {
		return wire.Ino(n).String(), nil
	}
	if p.Direct {
		return "/" + strings.TrimLeft(what, "/"), nil
	}
	m, err := localmount.Containing(what)
	if err != nil {
		if _, serr := os.Lstat(what); serr == nil && what != "/" && !inVolume(ctx, c, what) {
			return "", fmt.Errorf("%w: give a path on a mount, an inode number (0x1a), or a path in the volume (/d/file)", err)
		}
		return what, nil
	}
	if !m.MayBelongTo(connect.ClusterID(c)) {
		return "", fmt.Errorf("%s is on a mount of another cluster: name that cluster with --conf", what)
	}
	type answer struct {
		ino uint64
		err error
	}
	ch := make(chan answer, 1)
	go func() {
		var st syscall.Stat_t
		err := syscall.Lstat(what, &st)
		if err == nil && m.FoldsNumbers() {
			err = errors.New("its mount has the option ino32: add --direct, and give the path from the root of the file system")
		}
		ch <- answer{st.Ino, err}
	}()
	select {
	case a := <-ch:
		if a.err != nil {
			return "", fmt.Errorf("%s: %w", what, a.err)
		}
		return wire.Ino(a.ino).String(), nil
	case <-time.After(2 * time.Second):
		abs, err := fullpath.Of(what)
		if err != nil {
			return "", err
		}
		return "/" + strings.TrimPrefix(strings.TrimPrefix(abs, m.Point), "/"), nil
	}
}

// inVolume reports whether a rank knows the path, which may exist on this host too, like /home.
func inVolume(ctx context.Context, c *adminc.Client, path string) bool {
	_, err := AskInode(ctx, c, "caps", path)
	return filepath.IsAbs(path) && err == nil
}
