package scratch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/dirsettings"
	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/wire"
)

// disposable decides from attributes alone whether a directory may go once it is empty.
// A directory with another owner or group than its parent was set up for somebody, who
// may be unable to make it again.
func disposable(dir, parent client.Description) bool {
	const specialBits = syscall.S_ISGID | syscall.S_ISVTX
	everyXattr := func(string) bool { return true }
	return dir.UID == parent.UID && dir.GID == parent.GID &&
		dir.Mode&specialBits&^(parent.Mode&syscall.S_ISGID) == 0 &&
		!dirsettings.HasOwnXattrs(dir, parent, everyXattr)
}

var errRestrictedKey = errors.New("--empty-dirs needs a key without a path and without --root-squash, as a server has")

// findShared notes the directories that volumes and buckets stand for. It needs a key for the root.
func (p *Purge) findShared(ctx context.Context, c *vfs.Call) (err error) {
	if len(components(c.RootPath)) > 0 || c.Client.SquashesRoot() {
		return errRestrictedKey
	}
	if p.shared, err = volume.AdoptedDirs(ctx, c.Client); err != nil {
		return err
	}
	r, err := registry.Open(p.session)
	if err != nil {
		return err
	}
	buckets, err := r.Buckets()
	for _, b := range buckets {
		switch dir, err := c.ResolveDir(b.Path); {
		case err == nil:
			p.shared[dir.Ino] = b.Name
		case !inowalk.Gone(err) && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, syscall.ELOOP):
			return fmt.Errorf("bucket %s: %w", b.Name, err)
		}
	}
	return err
}

// maxEmptyDirs limits those that wait in one directory. The next purge takes the others.
const maxEmptyDirs = 1 << 16

// emptyDirs are the old and empty subdirectories that wait until their parent has been gone through.
type emptyDirs struct {
	mu      sync.Mutex
	count   int64
	waiting []*directory
}

func (e *emptyDirs) add(d *directory) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.count++
	if len(e.waiting) < maxEmptyDirs {
		e.waiting = append(e.waiting, d)
	}
}

// finishDir follows all that was below d. An empty directory beside anything that is in use may be needed, as
// refs/ is in a git repository. So it goes only with all else in its parent, unless that is a user's top directory.
func (p *Purge) finishDir(ctx context.Context, d *directory) {
	const inTopDirectory = 2
	empty := &d.State.empty
	waiting := empty.waiting
	empty.waiting = nil
	if !p.EmptyDirs || d.State.lastChange.After(p.Since) || d.State.left.Load() > empty.count {
		return
	}
	for _, below := range waiting {
		p.takeDir(ctx, below)
	}
	switch {
	case d.State.left.Load() > 0 || d.Depth < inTopDirectory || d.Parent.Ino == p.records.volumes:
	case d.Depth == inTopDirectory && p.mayBelongToUser(d.Parent):
		p.takeDir(ctx, d)
	default:
		d.Parent.State.empty.add(d)
	}
}

// mayBelongToUser tells a user's top directory from a program's, such as .svn or a git repository.
func (p *Purge) mayBelongToUser(d *directory) bool {
	isRepository := false
	err := p.session.Do("purge", func(c *vfs.Call) error {
		head, _, headErr := entryAt(c, d.Ino, []string{"HEAD"})
		git, _, gitErr := entryAt(c, d.Ino, []string{".git"})
		isRepository = head.Exists || git.Exists
		return cmp.Or(headErr, gitErr)
	})
	if err != nil {
		p.fail(p.pathOf(d, ""), err)
	}
	return err == nil && !isRepository && !strings.HasPrefix(d.Name, ".")
}

// takeDir removes an empty directory, unless something speaks against that.
func (p *Purge) takeDir(ctx context.Context, d *directory) {
	if ctx.Err() != nil || len(p.needed) > 0 && p.needed[d.Path("")] {
		return
	}
	var removed *wire.Attr
	err := p.session.Do("purge", func(c *vfs.Call) (err error) {
		removed, err = p.removeDir(c, d)
		return err
	})
	switch {
	case errors.Is(err, syscall.ENOTEMPTY), errors.Is(err, syscall.ECANCELED), inowalk.Gone(err): // or it has snapshots
	case err != nil:
		p.fail(p.pathOf(d, ""), err)
	case removed != nil:
		d.Parent.State.entryGone()
		p.reportDir(d, removed.UID)
	}
}

// removeDir returns nil for a directory that stays. Without Apply it only decides.
func (p *Purge) removeDir(c *vfs.Call, d *directory) (*wire.Attr, error) {
	if stayed, err := inPlace(c, d); !stayed { // which also references d again
		return nil, err
	}
	dir, err := c.Client.Describe(c.K, d.Ino)
	if err != nil {
		return nil, err
	}
	parent, err := c.Client.Describe(c.K, d.Parent.Ino)
	if err != nil || !disposable(dir, parent) || p.shared[d.Ino] != "" {
		return nil, err
	}
	// After a deletion by this purge, the times no longer show those of others.
	if ours := p.Apply && d.State.emptied.Load(); !ours && lastChange(&dir.Attr).After(p.Since) {
		return nil, nil
	}
	if has, err := hasSettings(c, d); has || err != nil {
		return nil, err
	}
	if err := c.MayRemove(d.Parent.Ino, d.Ino); err != nil {
		return nil, err
	}
	if !p.Apply {
		if has, err := hasSnapshots(c, d.Ino); has || err != nil {
			return nil, err
		}
		return &dir.Attr, nil
	}
	return &dir.Attr, c.Client.RemoveIf(c.K, client.ExpectedName{Dir: d.Parent.Ino, Name: d.Name, Ino: &d.Ino}, true)
}

func hasSettings(c *vfs.Call, d *directory) (bool, error) {
	for _, ino := range [...]wire.Ino{d.Parent.Ino, d.Ino} {
		if flags, err := c.Client.FlagsOf(c.K, ino); flags != 0 || err != nil {
			return true, err
		}
	}
	audit, err := c.Client.Getxattr(c.K, d.Ino, auditlog.Xattr)
	if string(audit) == auditlog.On || err != nil && !errors.Is(err, syscall.ENODATA) {
		return true, err
	}
	setting, err := dirsettings.Hidden(c, d.Ino)
	return setting != "", err
}

// hasSnapshots reports whether the rank would refuse to remove a directory because of its own snapshots.
func hasSnapshots(c *vfs.Call, dir wire.Ino) (bool, error) {
	snapshots, err := c.Client.Snapshots(c.K, dir)
	if errors.Is(err, syscall.ENOSYS) || errors.Is(err, syscall.EOPNOTSUPP) {
		return false, nil
	}
	return slices.ContainsFunc(snapshots, func(s wire.Snapshot) bool { return s.Root == dir }), err
}
