package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/objio"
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
	excess := r.mem.used - r.cfg.CacheBytes
	if q.admitted || q.replay || excess <= r.cfg.CacheBytes/32 || !r.mem.starved && excess <= r.cfg.CacheBytes/16 {
		return ok
	}
	q.admitted = true
	if len(r.mem.crowded) == 0 {
		r.mem.crowdedAt, r.mem.nextAsk = r.now, 0
	}
	r.mem.crowded = append(r.mem.crowded, r.waker(q))
	r.counts.Crowded++
	return r.parkFree(q, whyCacheFull)
}

// letIn wakes who waits for room, when there is some or has been none for too long.
func (r *Rank) letIn() {
	m := &r.mem
	if len(m.crowded) == 0 || m.used > r.cfg.CacheBytes && r.now < m.crowdedAt+admitWait {
		return
	}
	if m.used > r.cfg.CacheBytes {
		m.crowdedUntil = r.now + crowdedWarning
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
	n := int(min(max(r.cfg.CacheBytes/32/capBytes(), 16), readdirMax))
	if asked > 0 {
		n = min(n, int(asked))
	}
	return n
}

// loadWindow reads the inodes that a part of a listing shows and that are not cached, in one
// operation: a walk of a directory larger than the cache does not read them one by one.
func (r *Rank) loadWindow(q *request, w *window) errno {
	if q.windowed {
		return ok
	}
	q.windowed = true
	var bare []*dentry
	for _, dn := range w.names(r, r.listMax(q.Max)) {
		if dn.kind == record.Primary && dn.in == nil && dn.more == nil {
			bare = append(bare, dn)
		}
	}
	if len(bare) == 0 {
		return ok
	}
	r.loadBare(bare, r.waker(q))
	return r.parkFree(q, "inodes are being read")
}

// loadBare reads the inodes of bare dentries, of one directory or several of its fragments, in one operation each.
func (r *Rank) loadBare(bare []*dentry, then func()) {
	left := 0
	ended := func() {
		if left--; left == 0 {
			then()
		}
	}
	var mine []*dentry
	for len(bare) > 0 {
		d := bare[0].dir
		mine = mine[:0:0]
		n := 0
		for _, dn := range bare {
			switch {
			case dn.dir != d:
				bare[n] = dn
				n++
			case dn.more != nil: // somebody reads it already
				left++
				r.loadInode(dn, ended)
			default:
				mine = append(mine, dn)
			}
		}
		bare = bare[:n]
		if len(mine) > 0 {
			left++
			r.readBare(d, mine, ended)
		}
	}
}

func (r *Rank) readBare(d *dir, bare []*dentry, then func()) {
	keys := make([]string, len(bare))
	for i, dn := range bare {
		dn.pins++
		dn.more = &dentryMore{}
		keys[i] = dn.name + record.KeySuffix
	}
	got := map[string][]byte{}
	objio.ReadKeys(r.store, r.dirObject(d.in.ino()), keys, got, func(e uint32) {
		for i, dn := range bare {
			if !r.loadedInode(dn, e, got[keys[i]]) {
				return
			}
		}
		then()
	})
}
