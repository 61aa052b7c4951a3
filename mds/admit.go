package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// Admission: what would bring more into a cache that is over its bound, with nothing left to
// trim, waits until clients have given up caps (4.8), but not for ever: recall is a hint.

const admitWait = int64(1e9) // the longest that a request is held back

const whyCacheFull = "the cache is full: clients were asked to give up caps"

// crowdedWarning is how long health reports that a request waited for room in vain.
const crowdedWarning = int64(10e9)

// admit parks q while the cache is too full. It waits once at most.
func (r *Rank) admit(q *request) errno {
	if q.admitted || q.replay || !r.cache.Crowded() {
		return ok
	}
	q.admitted = true
	if len(r.mem.crowded) == 0 {
		r.mem.crowdedAt = r.env.Now
		r.recall.Hurry()
	}
	r.mem.crowded = append(r.mem.crowded, r.waker(q))
	r.counts.Crowded++
	return r.parkFree(q, whyCacheFull)
}

// letIn wakes who waits for room, when there is some or has been none for too long.
func (r *Rank) letIn() {
	m := &r.mem
	if len(m.crowded) == 0 || r.cache.Used() > r.cache.Limit() && r.env.Now < m.crowdedAt+admitWait {
		return
	}
	if r.cache.Used() > r.cache.Limit() {
		m.crowdedUntil = r.env.Now + crowdedWarning
	}
	for _, wake := range m.crowded {
		wake()
	}
	clear(m.crowded)
	m.crowded = m.crowded[:0]
	r.settle()
}

// listMax is how many inodes one part of a listing may bring in: a small part of the cache.
func (r *Rank) listMax(asked uint32) int {
	n := int(min(max(r.cache.Limit()/32/cache.CapBytes(), 16), readdirMax))
	if asked > 0 {
		n = min(n, int(asked))
	}
	return n
}

// loadWindow reads the inodes that a part of a listing shows and that are not cached, in one
// operation: a walk of a directory larger than the cache does not read them one by one.
func (r *Rank) loadWindow(q *request, w *dirfrag.Listing) errno {
	if q.windowed {
		return ok
	}
	q.windowed = true
	var bare []*cache.Dentry
	for _, dn := range r.frags.Entries(w, r.listMax(q.Max)) {
		if dn.Kind() == record.Primary && dn.Inode() == nil && !dn.Loading() {
			bare = append(bare, dn)
		}
	}
	if len(bare) == 0 {
		return ok
	}
	r.cache.LoadInodes(bare, r.waker(q))
	return r.parkFree(q, "inodes are being read")
}
