package walk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

const maxDepth = 4096 // a longer path is taken for a loop

// place is where a dentry is. Dir may be a fragment.
type place struct {
	dir  wire.Ino
	name string
}

// dentry is what a lookup needs of a record.
type dentry struct {
	place
	version uint64
	kind    mds.DentryKind
	ino     wire.Ino
	target  target
	link    place // the inode's first back-pointer
}

func dentryOf(at place, rec *mds.DentryRecord) dentry {
	d := dentry{place: at, version: rec.Version, kind: rec.Kind, ino: rec.Ino, target: targetOf(rec)}
	if in := rec.Inode; in != nil && len(in.Backs) > 0 {
		d.link = place{in.Backs[0].Dir, in.Backs[0].Name}
	}
	return d
}

// namespace looks up single names without a rank. It holds the names that the journals have, and
// reads the others from their objects.
type namespace struct {
	meta      metaPool
	journaled map[place]dentry
	homes     map[wire.Ino][]place // of those
	fragments map[wire.Ino][]place // likewise, by directory
	paths     map[wire.Ino]string  // found so far
}

func newNamespace(o Objects, p fsck.Params) *namespace {
	return &namespace{meta: metaPool{o, p.MetaPool}, journaled: map[place]dentry{}, homes: map[wire.Ino][]place{},
		fragments: map[wire.Ino][]place{}, paths: map[wire.Ino]string{wire.RootIno: ""}}
}

func rankNumbers(p fsck.Params) (ranks []wire.Rank) {
	for _, of := range ranksOf(p) {
		ranks = append(ranks, of.Rank)
	}
	return ranks
}

func openNamespace(ctx context.Context, o Objects, p fsck.Params) (*namespace, error) {
	n := newNamespace(o, p)
	j, err := followJournals(ctx, o, p, rankNumbers(p), &scratch{space: &extsort.Space{}}, func(error) {}) // it has read enough
	if err != nil {
		return nil, err
	}
	j.stop()
	if err := errors.Join(j.drain(ctx, func(string, int, int) {}, n.takeEntry), j.close()); err != nil {
		return nil, err
	}
	n.indexJournaled()
	return n, nil
}

// indexJournaled follows the last takeEntry.
func (n *namespace) indexJournaled() {
	for at, d := range n.journaled {
		if d.kind == mds.DentryHome {
			n.homes[d.ino] = append(n.homes[d.ino], at)
		}
		if _, ok := mds.FragNumber(at.name); ok {
			n.fragments[at.dir] = append(n.fragments[at.dir], at)
		}
	}
}

func (n *namespace) takeEntry(_ wire.Rank, e *mds.EntryRecord) error {
	for _, x := range e.Dentries {
		rec, err := mds.DecodeDentry(x.Rec)
		if err != nil {
			return err
		}
		if at := (place{x.Dir, x.Name}); rec.Version >= n.journaled[at].version {
			n.journaled[at] = dentryOf(at, &rec)
		}
	}
	return nil
}

// dentry returns the newest record at a place. Its kind is DentryNull if there is none.
func (n *namespace) dentry(ctx context.Context, at place) (dentry, error) {
	pairs, err := n.meta.get(ctx, mds.DirObjectName(at.dir), mds.DentryKey(at.name))
	if len(pairs) == 0 {
		return n.journaled[at], err
	}
	return n.newest(at, pairs[0].Val)
}

func (n *namespace) newest(at place, stored []byte) (dentry, error) {
	rec, err := mds.DecodeDentry(stored)
	if d, ok := n.journaled[at]; ok && (err != nil || d.version >= rec.Version) {
		return d, nil
	}
	if err != nil {
		return dentry{}, fmt.Errorf("the dentry %v/%q is unreadable: %w", at.dir, at.name, err)
	}
	return dentryOf(at, &rec), nil
}

// directory returns the dentry of a directory, given its clean path.
func (n *namespace) directory(ctx context.Context, path string) (d dentry, err error) {
	d.ino = wire.RootIno
	for name := range strings.SplitSeq(path[1:], "/") {
		switch d, err = n.lookup(ctx, d.ino, name); {
		case err != nil:
		case d.kind == mds.DentryNull:
			err = syscall.ENOENT
		case d.target&targetObject == 0:
			err = syscall.ENOTDIR
		}
		if err != nil {
			return d, fmt.Errorf("find %s in the file system: %w", path, err)
		}
	}
	return d, nil
}

// lookup finds a name in a directory or its fragments.
func (n *namespace) lookup(ctx context.Context, dir wire.Ino, name string) (dentry, error) {
	d, err := n.dentry(ctx, place{dir, name})
	if err != nil || d.kind != mds.DentryNull {
		return d, err
	}
	fragments, err := n.fragmentsOf(ctx, dir)
	// Its proper fragment comes first: the distance to those that begin later wraps around.
	distance := func(f dentry) uint64 {
		from, _ := mds.FragNumber(f.name)
		return mds.FragPlace(name) - from
	}
	slices.SortFunc(fragments, func(a, b dentry) int { return cmp.Compare(distance(a), distance(b)) })
	for i := 0; i < len(fragments) && err == nil && d.kind == mds.DentryNull; i++ {
		d, err = n.dentry(ctx, place{fragments[i].ino, name})
	}
	return d, err
}

func (n *namespace) fragmentsOf(ctx context.Context, dir wire.Ino) ([]dentry, error) {
	all := map[place]dentry{}
	for _, at := range n.fragments[dir] {
		all[at] = n.journaled[at]
	}
	for from, more := "/", true; more; {
		res, err := n.meta.do(ctx, mds.DirObjectName(dir), wire.ObjOp{Kind: wire.ObjOmapRange, From: from, Max: 256})
		if err != nil {
			return nil, err
		}
		if res == nil {
			break
		}
		more = res[0].More && len(res[0].Pairs) > 0
		for _, kv := range res[0].Pairs {
			name, _ := mds.DentryName(kv.Key)
			if _, ok := mds.FragNumber(name); !ok {
				more = false
				break
			}
			at := place{dir, name}
			if all[at], err = n.newest(at, kv.Val); err != nil {
				return nil, err
			}
			from = kv.Key
		}
	}
	return slices.DeleteFunc(slices.Collect(maps.Values(all)), func(d dentry) bool { return d.kind == mds.DentryNull }), nil
}

// home returns the primary dentry of an inode. Its kind is DentryNull if there is none.
func (n *namespace) home(ctx context.Context, ino wire.Ino) (dentry, error) {
	at, indexed, err := n.meta.indexEntry(ctx, ino)
	places := slices.Clone(n.homes[ino])
	if indexed {
		places = append(places, place{at.Dir, at.Name})
	}
	for _, at := range places {
		if d, err := n.dentry(ctx, at); err != nil || d.kind == mds.DentryHome && d.ino == ino {
			return d, err
		}
	}
	return dentry{}, err
}

// ErrNoName says that an inode has been removed, or has no path from the root.
var ErrNoName = errors.New("it has no name")

// pathOf returns a path of an inode, which is "" for the root.
func (n *namespace) pathOf(ctx context.Context, ino wire.Ino, depth int) (string, error) {
	if path, ok := n.paths[ino]; ok {
		return path, nil
	}
	d, err := n.home(ctx, ino)
	if d.dir.IsLinksDir() {
		d.place = d.link
	}
	if err != nil || d.dir != wire.RootIno && d.dir < wire.FirstFreeIno || depth == maxDepth {
		return "", cmp.Or(err, ErrNoName)
	}
	path, err := n.pathOf(ctx, d.dir, depth+1)
	if err != nil {
		return "", err
	}
	if _, fragment := mds.FragNumber(d.name); !fragment {
		path += "/" + d.name
	}
	n.paths[ino] = path
	return path, nil
}

// pathOrNone returns a path of an inode, or "" if none can be found.
func (n *namespace) pathOrNone(ctx context.Context, ino wire.Ino) string {
	path, err := n.pathOf(ctx, ino, 0)
	if err != nil {
		return ""
	}
	return cmp.Or(path, "/")
}

// pathAt returns the path of a name in a directory or fragment.
func (n *namespace) pathAt(ctx context.Context, at place) (string, error) {
	switch {
	case at == place{mds.BaseIno, mds.RootName}:
		return "/", nil
	case at.dir != wire.RootIno && at.dir < wire.FirstFreeIno:
		return "", ErrNoName
	}
	dir, err := n.pathOf(ctx, at.dir, 0)
	if _, fragment := mds.FragNumber(at.name); fragment || err != nil {
		return cmp.Or(dir, "/"), err
	}
	return dir + "/" + at.name, nil
}

// Paths finds a path of each inode, whether or not the ranks run. It reads the journals, and two keys
// for each inode and ancestor. It passes the result for each to fn.
func Paths(ctx context.Context, o Objects, p fsck.Params, inos []wire.Ino, fn func(ino wire.Ino, path string, err error)) error {
	n, err := openNamespace(ctx, o, p)
	if err != nil {
		return err
	}
	for _, ino := range inos {
		path, err := n.pathOf(ctx, ino, 0)
		if err == nil {
			path = cmp.Or(path, "/")
		}
		fn(ino, path, err)
	}
	return nil
}
