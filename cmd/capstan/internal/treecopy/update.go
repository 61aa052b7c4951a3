package treecopy

import (
	"cmp"
	"errors"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// Update lets a copy from a snapshot visit only what has changed. Its result does not depend on sizes and
// times: where it knows nothing, it compares data.
type Update struct {
	// Base is the source in another snapshot. The destination equals it, except at Doubtful, which may be nil.
	Base     *nofollow.Node
	Doubtful *PathSet
	// Renames since Base save copying. Any of them may be missing.
	Renames []Rename

	Thorough        bool // visit all entries, because the destination may lack their quotas, layouts and flags
	KeepFlags       bool // change nothing that is immutable or append-only
	FollowRootQuota bool // replace the root's quota too, if that is still the one of Base
}

// past is what an update knows of an entry of the destination.
type past struct {
	base  *node // what it was copied from; nil if that is unknown
	doubt *pathNode
}

// pastOf first puts a renamed entry in its place.
func (c *copier) pastOf(d *dir, name string) past {
	if m := c.moves.to(d, name); m != nil {
		return c.land(d, name, m)
	}
	was := past{doubt: d.past.doubt.child(name)}
	if d.past.base != nil {
		was.base, _ = d.past.base.Open(name, unix.O_PATH) // without it, everything is compared
	}
	return was
}

// follows reports whether the destination holds an earlier state of the source's inode.
func (c *copier) follows(was past, src *node) bool {
	return was.base != nil && !was.doubt.isMember() && c.pair.SameInode(was.base, src)
}

// untouched finds the files that a complete listing has brought up in vain.
func (c *copier) untouched(d *dir, was past, src *node) bool {
	return !d.narrow && c.follows(was, src) && !c.Update.Thorough &&
		was.base.Ctim == src.Ctim && was.base.Mtim == src.Mtim && was.base.Size == src.Size
}

// keepsSettings reports whether the quota and layout of a directory need no look.
func (c *copier) keepsSettings(d *dir) bool {
	if !c.follows(d.past, d.src) || c.Update.Thorough {
		return false
	}
	differ, err := snapdiff.SettingsDiffer(d.past.base, d.src)
	return err == nil && !differ
}

// chooseEntries decides what the walk visits in a directory.
func (c *copier) chooseEntries(d *dir) error {
	if d.fresh {
		return nil
	}
	if d.only != nil && !d.only.isAll() {
		d.choose(d.only.names())
		return nil
	}
	if base := d.past.base; base != nil && c.pair.SameInode(base, d.src) && !d.past.doubt.isAll() && !c.Update.Thorough {
		// After an error, the listing will tell what is wrong.
		if names, fits, err := c.pair.Names(base, d.src); err == nil && fits {
			d.choose(append(names, d.past.doubt.names()...))
			return nil
		}
	}
	if c.Delete {
		return d.listSurplus()
	}
	return nil
}

// changedRanges returns false unless writing the ranges gives the old file the source's content.
func (f *file) changedRanges() (_ []snapdiff.Range, known bool) {
	if !f.follows(f.was, f.src) || f.old.Kind() != f.src.Kind() || f.old.Size < min(f.was.base.Size, f.src.Size) {
		return nil, false
	}
	if f.src.Kind() != unix.S_IFREG {
		return nil, true
	}
	if !sameTime(f.was.base.Mtim, f.old.Mtim) { // somebody else has written to the old file
		return nil, false
	}
	ranges, err := f.pair.Ranges(f.was.base, f.src)
	if err == nil && len(ranges) > 0 && f.movedWithSameData() {
		return nil, true
	}
	return ranges, err == nil
}

// movedWithSameData reads a file that has changed its pool, since its objects no longer tell. Without a write,
// its other names are not visited, and a new copy would part from them. After an error, it is copied.
func (f *file) movedWithSameData() bool {
	if f.old.Size != f.src.Size || !sameTime(f.old.Mtim, f.src.Mtim) {
		return false
	}
	if moved, err := f.pair.Moved(f.was.base, f.src); !moved || err != nil {
		return false
	}
	differs, err := f.compareData(f.job, f.src, f.old)
	return differs == "" && err == nil
}

// patch changes the old file in place. It removes one that is left as a mix of two versions.
func (f *file) patch(ranges []snapdiff.Range) error {
	before := f.old.Stat_t
	err := f.despiteQuota(f.dir, "", func() error { return f.patchData(ranges) })
	if err != nil && f.ctx.Err() == nil && (f.old.Ctim != before.Ctim || f.old.Mtim != before.Mtim) {
		return errors.Join(err, inDestination(f.dir.dst.Unlink(f.name)))
	}
	return err
}

func (f *file) patchData(ranges []snapdiff.Range) error {
	src, dst := f.src, f.old
	if err := src.MakeReadable(); err != nil {
		return inSource(err)
	}
	if err := f.allow(dst, unix.S_IWUSR); err != nil {
		return inDestination(err)
	}
	out, err := nofollow.OpenAt(unix.AT_FDCWD, dst.ProcPath(), unix.O_WRONLY, 0)
	if err != nil {
		return inDestination(err)
	}
	for i := 0; i < len(ranges) && err == nil; i++ {
		r, hole := ranges[i], int64(0)
		if hole, err = unix.Seek(src.FD, r.Offset, unix.SEEK_HOLE); err == nil && hole < r.End {
			err = inDestination(nofollow.Call("punch a hole", func() error {
				return unix.Fallocate(out.FD, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, hole, r.End-hole)
			}))
		}
		if err == nil {
			_, _, err = f.copyRange(f.job, src, out, r.Offset, r.End)
		}
	}
	if err = cmp.Or(err, out.Stat()); err == nil && out.Size != src.Size {
		err = inDestination(nofollow.Call("truncate", func() error { return unix.Ftruncate(out.FD, src.Size) }))
	}
	return errors.Join(err, inDestination(nofollow.Wrap("close", unix.Close(out.FD))), dst.Stat()) // a write may clear set-id bits
}
