package subtree

import "github.com/capstan-fs/capstan/wire"

// After a failover, clients name every directory of a deep tree at once. If each search followed the
// index to the root, a chain of n directories would take n² reads. So a long search ends where it meets
// another one, and waits for that.
const (
	shareFromDepth = 8
	// stalledNs without progress, a search is not waited for: its directory may have been dropped.
	stalledNs = 1e9
)

// search is one call of Locate.
type search struct {
	depth    int
	mark     wire.Ino // see Locator.walk
	joined   *search  // the one that it waits for, or one that that waits for
	activeAt int64
}

// leader returns the search on whose progress s depends.
func (s *search) leader() *search {
	for s.joined != nil {
		if s.joined.joined != nil {
			s.joined = s.joined.joined
		}
		s = s.joined
	}
	return s
}

// sought is an ancestor that a search has passed and not found yet.
type sought struct {
	by      *search
	waiting []func(Place)
}

// share returns what s must call with the place of ino. It returns nil if another search will call done.
func (l *Locator) share(s *search, ino wire.Ino, done func(Place)) func(Place) {
	s.activeAt = l.Env.Now
	if s.depth < shareFromDepth {
		return done
	}
	if other := l.sought[ino]; other != nil {
		switch leader := other.by.leader(); {
		case leader == s: // a cycle
			return done
		case l.Env.Now-max(leader.activeAt, other.by.activeAt) < stalledNs:
			s.joined, other.waiting = leader, append(other.waiting, done)
			return nil
		}
	}
	if l.sought == nil {
		l.sought = map[wire.Ino]*sought{}
	}
	own := &sought{by: s, waiting: []func(Place){done}}
	l.sought[ino] = own
	return func(p Place) {
		s.activeAt = l.Env.Now
		if l.sought[ino] == own {
			delete(l.sought, ino)
		}
		for _, done := range own.waiting {
			done(p)
		}
	}
}
