package dirfrag

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// FailsOn reports whether the Wait of DirFor would last until a repair.
func (f *Fragmenter) FailsOn(d *cache.Dir, name string) bool {
	switch {
	case f.env.Damage.Empty():
		return false
	case !d.Fragmented():
		return d.FailsOn(name)
	case !d.Complete() || d.Header.From != 0: // a move needs its source whole
		return f.FailsToList(d)
	}
	frag := d.FragFor(cache.Cookie(name))
	switch {
	case frag == nil:
		return d.FailsOn(name)
	case frag.Inode() == nil:
		return d.FailsOn(frag.Name())
	default:
		return frag.Inode().Dir().FailsOn(name)
	}
}

// FailsToList reports whether d or one of its fragments cannot be read whole.
func (f *Fragmenter) FailsToList(d *cache.Dir) bool {
	if f.env.Damage.Empty() {
		return false
	}
	return d.FailsToList() || slices.ContainsFunc(d.Frags(), func(frag *cache.Dentry) bool {
		if frag.Inode() == nil {
			return d.FailsOn(frag.Name())
		}
		return frag.Inode().Dir().FailsToList()
	})
}
