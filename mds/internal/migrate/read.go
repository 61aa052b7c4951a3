package migrate

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
)

const (
	// maxRereads limits the reads of a subtree that keeps changing or leaving the cache.
	maxRereads = 5
	// uncached is the result of a walk that misses a directory.
	uncached = errno.EAGAIN
)

// reader is the state of the Reading phase.
type reader struct {
	unread  []*cache.Inode
	entries int // in the directories read so far
	rereads int
	loaded  *cache.Inode // the last directory whose bare dentries were loaded
}

// limit is the most entries that an export takes when it cannot send pieces ahead.
func (x *export) limit() int { return 5 * x.Config.Entries }

func (x *export) restart(rereads int) {
	x.reader = reader{unread: []*cache.Inode{x.Root}, rereads: rereads, loaded: x.reader.loaded}
	x.phase, x.KeepDirs = Reading, rereads > 0
}

func (x *export) reread() errno.Code {
	x.restart(x.reader.rereads + 1)
	if x.reader.rereads > maxRereads {
		return errno.EBUSY
	}
	x.q.Requeue()
	return x.q.Park(request.WaitDir)
}

// read caches all directories of the subtree, or enough to know that it must go in pieces.
func (x *export) read() errno.Code {
	r := &x.reader
	for x.Root.IsDir() && len(r.unread) > 0 && r.entries <= x.limit() {
		in := r.unread[len(r.unread)-1]
		if in.Dropped() {
			return x.reread()
		}
		d, e := x.q.Fetch(in)
		if e != errno.OK {
			return e
		}
		if x.hasDamage(d) {
			return errno.EIO
		}
		cached, bare := subdirs(d)
		pinned := func(in *cache.Inode) bool { return in.Rec.ExportPin() != 0 }
		if x.options.Balancing && slices.ContainsFunc(cached, pinned) {
			return errno.EPERM
		}
		if len(bare) > 0 {
			if r.loaded == in { // the cache has no room for them together
				r.rereads, x.KeepDirs = r.rereads+1, true
			}
			r.loaded = in
			if r.rereads > maxRereads {
				return errno.EBUSY
			}
			return x.q.LoadInodes(bare)
		}
		r.entries += d.Len() - len(d.Frags())
		r.unread = append(r.unread[:len(r.unread)-1], cached...)
	}
	return x.shrink()
}

// hasDamage reports whether an operation on d or on one of its files waits for a retry at this rank.
func (x *export) hasDamage(d *cache.Dir) bool {
	return slices.ContainsFunc(x.Env.Damage.Records(), func(r damage.Record) bool {
		in := x.Cache.Inode(r.Ino)
		return in != nil && (in.Dir() == d || in.Primary() != nil && in.Primary().Dir() == d)
	})
}

// subdirs lists the local directories and fragments in d.
func subdirs(d *cache.Dir) (cached []*cache.Inode, bare []*cache.Dentry) {
	for dn := range d.Ascend {
		switch {
		case dn.Kind() != record.Primary || dn.Type() != record.ModeDir:
		case dn.Inode() == nil:
			bare = append(bare, dn)
		default:
			cached = append(cached, dn.Inode())
		}
	}
	return cached, bare
}

// walk lists the cached inodes of the subtree, parents first, and updates x.bounds.
func (x *export) walk() (inodes []*cache.Inode, e errno.Code) {
	inodes, x.bounds = []*cache.Inode{x.Root}, nil
	for i := 0; i < len(inodes); i++ {
		d := inodes[i].Dir()
		if inodes[i].IsDir() && (d == nil || !d.Complete()) {
			e = cmp.Or(e, uncached)
		}
		if d == nil {
			continue
		}
		for dn := range d.Ascend {
			switch {
			case dn.IsForeignDir():
				x.bounds = append(x.bounds, dn)
				if x.Subtrees.Get(dn.Ino()) == nil {
					x.Env.Errorf("%v links to another rank's directory that is not in the subtree table", dn)
					e = errno.EIO
				}
			case dn.Kind() == record.Remote: // the dentry moves, and its inode stays
			case dn.Inode() != nil:
				inodes = append(inodes, dn.Inode())
			case dn.Type() == record.ModeDir:
				e = cmp.Or(e, uncached)
			}
		}
	}
	return inodes, e
}
