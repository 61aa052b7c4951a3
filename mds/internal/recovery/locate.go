package recovery

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// A declared cap names a dentry. Only those dentries are read, so the work follows the number of caps
// and not the size of their directories. A name can be wrong, as after a lost rename. Then the index
// is read.

// namesPerRead keeps an OSD's answer within one message for inodes of ordinary size.
const namesPerRead = 1024

// declare takes a cap, or keeps it until its directory has enough for a read or the declaration ends.
func (r *Recovery) declare(s *sessions.Session, declared wire.ReconnectCap) {
	if in := r.cached(declared.Ino); in != nil || declared.Name == "" {
		r.locateAndReclaim(s, declared, in)
		return
	}
	c := r.clients[s]
	if c.uncached == nil {
		c.uncached = map[wire.Ino][]wire.ReconnectCap{}
	}
	dir := declared.Parent
	if c.uncached[dir] = append(c.uncached[dir], declared); len(c.uncached[dir]) == namesPerRead {
		r.readIn(s, dir)
	}
}

func (r *Recovery) cached(ino wire.Ino) *cache.Inode {
	if in := r.Cache.Inode(ino); in != nil && !in.IsStub() {
		return in
	}
	return nil
}

// step is lookup for a read that finds no inode itself.
func (r *Recovery) step(s *sessions.Session, then func()) func() {
	done := r.lookup(s, func(subtree.Place) {
		if reconnecting(s) {
			then()
		}
	})
	return func() { done(subtree.Place{}) }
}

// stepUnless is step for a read that may meet damage. Recovery goes on without it then.
func (r *Recovery) stepUnless(stuck func() bool, s *sessions.Session, then func()) func() {
	return r.Env.Damage.OrWhen(stuck, r.step(s, then))
}

// readUncached starts the remaining reads in a job, which keeps the window open.
func (r *Recovery) readUncached(s *sessions.Session) {
	c := r.clients[s]
	r.Env.Do(env.Each(slices.Sorted(maps.Keys(c.uncached)), func(dir wire.Ino) {
		if reconnecting(s) && len(c.uncached[dir]) > 0 { // else its transport has ended
			r.readIn(s, dir)
		}
	}, r.step(s, func() {})))
}

// readIn reclaims the caps that were kept for a directory.
func (r *Recovery) readIn(s *sessions.Session, ino wire.Ino) {
	declared := r.clients[s].uncached[ino]
	delete(r.clients[s].uncached, ino)
	r.afterOpening(ino, r.stepUnless(func() bool { return r.FailsToLocate(ino) }, s, func() {
		if dir := r.cached(ino); dir != nil && dir.IsDir() {
			r.readNames(s, r.Cache.DirOf(dir).Whole(), declared)
		} else {
			r.reclaimAll(s, declared)
		}
	}))
}

// afterOpening calls then once dir is cached or is known not to be here. All sessions share one
// search of the index.
func (r *Recovery) afterOpening(dir wire.Ino, then func()) {
	opening := r.window.opening
	if opening[dir] = append(opening[dir], then); len(opening[dir]) > 1 {
		return
	}
	r.Open(dir, func(*cache.Inode) {
		waiting := opening[dir]
		delete(opening, dir)
		for _, then := range waiting {
			then()
		}
	})
}

// readNames reads the dentries that caps name in d or in its fragments, and reclaims the caps.
func (r *Recovery) readNames(s *sessions.Session, d *cache.Dir, declared []wire.ReconnectCap) {
	switch {
	case d.Header.Frags > 0:
		r.Cache.WhenComplete(d, r.stepUnless(d.FailsToList, s, func() { r.readFrags(s, d, declared) }))
	case d.Complete():
		r.reclaimAll(s, declared)
	default:
		names := make([]string, len(declared))
		for i := range names {
			names[i] = declared[i].Name
		}
		stuck := func() bool { return slices.ContainsFunc(names, d.FailsOn) }
		r.Cache.FetchNames(d, names, r.stepUnless(stuck, s, func() {
			if d.Header.Frags > 0 { // the header is only known now
				r.readNames(s, d, declared)
			} else {
				r.reclaimAll(s, declared)
			}
		}))
	}
}

func (r *Recovery) readFrags(s *sessions.Session, d *cache.Dir, declared []wire.ReconnectCap) {
	byFrag := map[wire.Ino][]wire.ReconnectCap{} // 0: none that can be read by name
	for _, c := range declared {
		var frag wire.Ino
		if f := d.FragFor(cache.Cookie(c.Name)); f != nil && !f.IsForeignFrag() && d.Header.From == 0 {
			frag = f.Ino()
		}
		byFrag[frag] = append(byFrag[frag], c)
	}
	for _, ino := range slices.Sorted(maps.Keys(byFrag)) {
		if frag := r.cached(ino); frag != nil {
			r.readNames(s, r.Cache.DirOf(frag), byFrag[ino])
		} else {
			r.reclaimAll(s, byFrag[ino])
		}
	}
}

func (r *Recovery) reclaimAll(s *sessions.Session, declared []wire.ReconnectCap) {
	for _, c := range declared {
		r.locateAndReclaim(s, c, r.cached(c.Ino))
	}
}

// locateAndReclaim takes a cap. in is its inode, or nil if that is not cached.
func (r *Recovery) locateAndReclaim(s *sessions.Session, c wire.ReconnectCap, in *cache.Inode) {
	if in != nil && !s.Policy.HasPath() {
		r.reclaim(s, c, subtree.Place{Inode: in})
	} else {
		r.search(s, c)
	}
}

func (r *Recovery) search(s *sessions.Session, c wire.ReconnectCap) {
	dir, place := r.cached(c.Parent), subtree.Place{Rank: wire.NoRank}
	stuck := func() bool {
		return r.FailsToLocate(c.Ino) || dir != nil && dir.Dir() != nil && r.Frags.FailsOn(dir.Dir().Whole(), c.Name)
	}
	found := r.lookup(s, func(p subtree.Place) { r.reclaim(s, c, p) })
	end := r.Env.Damage.OrWhen(stuck, func() { found(place) })
	done := r.Access.WithinScope(s, func(p subtree.Place) {
		place = p
		end()
	})
	byNumber := func() { r.Locate(c.Ino, done) }
	if r.cached(c.Ino) != nil || dir == nil || !dir.IsDir() {
		byNumber()
	} else {
		r.WhenNamed(dir, c.Name, func(d *cache.Dir) { r.Cache.OpenIn(d, c.Ino, c.Name, byNumber) })
	}
}
