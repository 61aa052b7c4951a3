package audit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/wire"
)

// The xattr of a directory alone decides whether it is audited. The omap of the marker object is an index of
// the directories that may have it. A key is added before the xattr, and removed after it.

const rootsAtOnce = 256

// Root is a directory on which the audit was turned on.
type Root struct {
	Path       string `json:"path"`
	PathBase64 []byte `json:"path_base64,omitempty"`
	Inode      uint64 `json:"inode"`
}

func rootKey(dir wire.Ino) string { return strconv.FormatUint(uint64(dir), 16) }

func (c *Cluster) addRoot(ctx context.Context, dir wire.Ino) error {
	_, err := c.do(ctx, auditlog.Marker, wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: rootKey(dir), Val: []byte{1}}}})
	return err
}

func (c *Cluster) removeRoot(ctx context.Context, dir wire.Ino) error {
	_, err := c.do(ctx, auditlog.Marker, wire.ObjOp{Kind: wire.ObjStat})
	if errors.Is(err, syscall.ENOENT) { // nothing was ever audited, and the removal would create the marker
		return nil
	} else if err != nil {
		return err
	}
	_, err = c.do(ctx, auditlog.Marker, wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: []string{rootKey(dir)}})
	return err
}

func (c *Cluster) indexedRoots(ctx context.Context) (dirs []wire.Ino, _ error) {
	for after, more := "", true; more; {
		page, err := c.do(ctx, auditlog.Marker, wire.ObjOp{Kind: wire.ObjOmapRange, From: after, Max: rootsAtOnce})
		if errors.Is(err, syscall.ENOENT) {
			break
		} else if err != nil {
			return nil, err
		}
		for _, pair := range page.Pairs {
			ino, err := strconv.ParseUint(pair.Key, 16, 64)
			if err != nil {
				return nil, fmt.Errorf("the object %s has the key %q", auditlog.Marker, pair.Key)
			}
			after = pair.Key
			dirs = append(dirs, wire.Ino(ino))
		}
		more = page.More
	}
	return dirs, nil
}

// Roots lists the audited trees by path. It returns what it could find out beside an error.
func (c *Cluster) Roots(ctx context.Context) ([]Root, error) {
	dirs, indexErr := c.indexedRoots(ctx)
	logErr := c.scan(ctx, func(r *auditlog.Record) { // version 0.5.0 keeps no index
		if r.Action == auditlog.Switch {
			dirs = append(dirs, r.Ino)
		}
	})
	failures := []error{indexErr, logErr}
	roots := []Root{}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		name, err := c.auditedPath(ctx, dir)
		if name != "" {
			roots = append(roots, Root{Path: name, PathBase64: unlessUTF8(name), Inode: uint64(dir)})
		} else if err != nil && !errors.Is(err, syscall.ESTALE) && !errors.Is(err, syscall.ENOENT) { // else it is deleted
			failures = append(failures, fmt.Errorf("the directory %v: %w", dir, err))
		}
	}
	slices.SortFunc(roots, func(a, b Root) int { return strings.Compare(a.Path, b.Path) })
	return roots, errors.Join(failures...)
}

// auditedPath returns "" for a directory that is no root now.
func (c *Cluster) auditedPath(ctx context.Context, dir wire.Ino) (string, error) {
	fs, k := c.session.Client, c.caller(ctx)
	if e, err := fs.Lookup(k, dir, "."); err != nil || e.Attr.Nlink == 0 {
		return "", err
	}
	if state, err := fs.Getxattr(k, dir, auditlog.Xattr); err != nil || string(state) != auditlog.On {
		return "", err
	}
	return c.pathOf(k, dir)
}
