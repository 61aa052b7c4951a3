package replica

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// maxHops bounds the replicas and subtree roots on a walk over ancestors. What is known of several
// ranks may be of different moments and form a cycle.
func (a *Ancestors) maxHops() int { return 2*(a.Len()+a.p.Subtrees.Len()) + 2 }

// A path is abridged in the middle of a long run of directories, and after MaxPathBytes. What remains
// is enough to match it with the path of a key.
const (
	MaxPathBytes = 4096
	elided       = "…"
)

// Dir is a local or replicated directory on the way to the root. The zero Dir is above the root.
type Dir struct {
	ino   wire.Ino
	local *cache.Inode
	value *wire.Upper
}

// LocalDir starts a walk.
func LocalDir(in *cache.Inode) Dir { return Dir{ino: in.Ino(), local: in} }

// Ino returns the inode number.
func (d Dir) Ino() wire.Ino { return d.ino }

// Xattr returns the value of an ephemeral pin, or nil.
func (d Dir) Xattr(name string) []byte {
	if d.local != nil {
		v, _ := d.local.Rec.Xattr(name)
		return v
	}
	if i := slices.IndexFunc(d.value.Rules, func(x wire.KV) bool { return x.Key == name }); i >= 0 {
		return d.value.Rules[i].Val
	}
	return nil
}

// Pinned reports whether the directory has an export pin.
func (d Dir) Pinned() bool {
	return d.local != nil && d.local.Rec.ExportPin() != 0 || d.value != nil && d.value.Pin != 0
}

// Find returns a directory. It is not known while its replica is missing or about to change.
func (a *Ancestors) Find(ino wire.Ino) (d Dir, known bool) {
	if in := a.p.localDir(ino); in != nil {
		return LocalDir(in), true
	}
	v := a.Value(ino)
	return Dir{ino: ino, value: v}, v != nil || ino == 0
}

// Parent is Find for the parent of d.
func (a *Ancestors) Parent(d Dir) (parent Dir, known bool) {
	if d.local == nil {
		return a.Find(d.value.Up)
	}
	if row := a.p.Subtrees.Get(d.ino); row.Is(record.Imported) {
		return a.Find(row.Parent)
	}
	if up := d.local.Parent(); up != nil && !up.IsSystem() {
		return LocalDir(up), !up.IsStub()
	}
	return Dir{}, true // the root, or removed
}

// Visit is subtree.Walk.Visit for a directory that may be a replica.
func (d Dir) Visit(walk *subtree.Walk) Dir {
	if in := walk.Visit(d.local); in != d.local {
		return LocalDir(in)
	}
	return d
}

// Within reports whether a directory is top or lies below it.
func (a *Ancestors) Within(ino, top wire.Ino) (yes, known bool) {
	d, known := a.Find(ino)
	for remote := 0; known && d.ino != 0 && remote < a.maxHops(); {
		a.p.Env.Work(1)
		if d.ino == top {
			return true, true
		}
		if d.local == nil || a.p.Subtrees.Get(d.ino) != nil {
			remote++
		}
		d, known = a.Parent(d)
	}
	return false, known
}

// Path returns the path of in for display, as do DirPath and RowPath.
func (a *Ancestors) Path(in *cache.Inode) string     { return a.path(in.Ino(), in, nil) }
func (a *Ancestors) DirPath(d Dir) string            { return a.path(d.ino, d.local, nil) }
func (a *Ancestors) RowPath(row *subtree.Row) string { return a.path(row.Ino, nil, row) }

// path uses the last values of replicas. Where an ancestor is unknown, it falls back on the path
// that the subtree below had when it was imported.
func (a *Ancestors) path(ino wire.Ino, in *cache.Inode, row *subtree.Row) string {
	var names []string
	var last *subtree.Row
	below := 0 // the names below last
	walk := a.p.Subtrees.Walk()
	for hops := 0; ino != wire.RootIno && hops < a.maxHops(); in, row = a.p.localDir(ino), nil {
		if to := walk.Visit(in); to != in {
			names, in, ino = append(names, elided), to, to.Ino()
		}
		if in != nil && a.p.Subtrees.Get(ino).Is(record.Imported) {
			row = a.p.Subtrees.Get(ino)
		}
		switch r := a.p.replicas[ino]; {
		case row != nil:
			last, below = row, len(names)
			names, ino, hops = append(names, row.Name), row.Parent, hops+1
		case in != nil && in.Primary() != nil:
			names, ino = append(names, in.Primary().Name()), in.Parent().Ino()
			last = nil
		case r != nil && r.value.Policy != nil:
			names, ino, hops = append(names, r.value.Policy.Name), r.value.Policy.Up, hops+1
		default:
			hops = a.maxHops()
		}
	}
	if ino != wire.RootIno && last != nil {
		names = append(names[:below], strings.TrimPrefix(last.Path, "/"))
	} else if ino != wire.RootIno {
		names = append(names, elided)
	}
	names = slices.DeleteFunc(names, func(n string) bool { return n == "" || n[0] == '/' }) // fragments
	slices.Reverse(names)
	return abridge(names)
}

func abridge(names []string) string {
	size := 0
	for i, name := range names {
		if size > MaxPathBytes {
			names = append(names[:i], elided)
			break
		}
		size += 1 + len(name)
	}
	return "/" + strings.Join(names, "/")
}

// Nearest returns the value of a policy xattr at the first directory from dir upwards that has it.
// Where a replica is not readable, it goes by its last value. gap is the first ancestor that is
// worth waiting for: one that is unknown, or that an active rank is changing.
func (a *Ancestors) Nearest(dir *cache.Inode, xattr string) (val []byte, gap wire.Ino) {
	walk := a.p.Subtrees.Walk()
	for d, remote := LocalDir(dir), 0; d.ino != 0 && remote < a.maxHops(); {
		d = d.Visit(&walk)
		if val = d.Xattr(xattr); val != nil {
			break
		}
		var known bool
		if d, known = a.Parent(d); d.local != nil && !known { // a stub
			d, known = a.Find(d.ino)
		}
		if d.local == nil || a.p.Subtrees.Get(d.ino) != nil {
			remote++
		}
		if known {
			continue
		}
		r := a.p.replicas[d.ino]
		if r == nil || r.value.Policy == nil {
			return nil, d.ino
		}
		d.value = r.value.Policy
		if gap == 0 && a.p.Env.PeerActive(r.auth) {
			gap = d.ino
		}
	}
	return val, gap
}

// Refresh asks for missing ancestors at once.
func (a *Ancestors) Refresh() { a.p.maintainIn(0) }
