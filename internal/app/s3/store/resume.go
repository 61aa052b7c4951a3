package store

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
)

// This file finds out when the listing of a page began. Names that were read since then can serve
// the page, however their directory has changed.

const (
	maxSightings     = 16384
	bookmarkLifetime = time.Minute
)

// sightings has this store's clock at the time when it first saw each Moment of another.
type sightings struct {
	mu    sync.Mutex
	first map[[sha256.Size]byte]uint64 // by a hash, since a client chooses the length of its token
}

// clockAt returns a value of the clock that is not before m.
func (s *Store) clockAt(m Moment) uint64 {
	if m.Store == s.id {
		return m.Clock
	}
	id := sha256.Sum256(fmt.Appendf(nil, "%d %s", m.Clock, m.Store))
	s.seen.mu.Lock()
	defer s.seen.mu.Unlock()
	if clock, found := s.seen.first[id]; found {
		return clock
	}
	if s.seen.first == nil || len(s.seen.first) >= maxSightings {
		s.seen.first = map[[sha256.Size]byte]uint64{}
	}
	s.seen.first[id] = s.dirs.clock.Add(1)
	return s.seen.first[id]
}

// ListByMarker is List for a client that names only the last key of its previous page. A bookmark
// that all gateways share stands in for Query.Began.
//
// Listings that share a bookmark cannot be told apart. But each gives it a new epoch after its first
// page. So whichever epoch a later page finds, no gateway saw it before that page's listing began.
func (b *Bucket) ListByMarker(q Query) (Page, error) {
	if b.c.ReadOnly {
		return b.List(q)
	}
	listing := sha256.Sum256(fmt.Appendf(nil, "%d %q %q %q", b.c.Creds.UID, b.name, q.Prefix, q.Delimiter))
	digest := func(marker string) string { return fmt.Sprintf("%x", sha256.Sum256(append(listing[:], marker...))) }
	bookmark := b.store.Registry.Bookmark(binary.BigEndian.Uint32(listing[:]))
	q.Began = Moment{}
	if q.After != "" {
		epoch, at, err := bookmark.Get()
		if err != nil {
			return Page{}, err
		}
		if at.Digest == digest(q.After) && time.Since(at.Time).Abs() < bookmarkLifetime {
			q.Began.Store = epoch
		}
	}
	page, err := b.List(q)
	if err != nil {
		return Page{}, err
	}
	next := registry.Position{Digest: digest(page.Last), Time: time.Now().UTC()}
	switch continues := q.Began.Store != ""; {
	case continues && page.Truncated:
		err = bookmark.Move(next)
	case continues:
		err = bookmark.Clear()
	case page.Truncated:
		err = bookmark.Begin(rand.Text(), next)
	}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) { // users must list in order to delete
		err = bookmark.Clear()
	}
	return page, err
}
