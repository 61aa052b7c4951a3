package store

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Space goes back to the file system by holes in the block file, in chunks of 64 KiB that are
// wholly free: smaller holes would cost the file system more than they bring.
//
// Not at once: what is freed is mostly wanted again soon, for an overwrite frees as much as it takes, and a file system
// takes longer to sync what lies where nothing was before. So some of the chunks that were freed last are kept, large writes go
// there first, and the rest become holes with the next checkpoints. A store that has been at rest for some checkpoints keeps
// less, and makes as much ready where it has less than that (ahead.go). One whose host is short of room keeps nothing.
const punchBlocks = 16

// What is kept: this part of the block file and of what its host has left, and no more than so many bytes.
const (
	warmShare = 8
	warmMax   = 1 << 30
	restShare = 2 // of that at rest
)

// warmLimit is how many chunks are kept while the store is busy. Caller holds mu.
func (s *Store) warmLimit() int {
	return int(min(s.alloc.total*BlockBytes/warmShare, s.host.room()/warmShare, warmMax) / (punchBlocks * BlockBytes))
}

// restLimit is how many are kept, or made, at rest. Caller holds mu.
func (s *Store) restLimit() int { return s.warmLimit() / restShare }

// warmAt is chunk c.
func (s *Store) warmAt(c uint64) extent {
	return extent{c * punchBlocks, min(punchBlocks, s.alloc.total-c*punchBlocks)}
}

// release makes freed blocks free, and their chunks warm. Caller holds mu.
func (s *Store) release(freed []extent) {
	for _, e := range freed {
		s.alloc.release(e)
		if s.noPunch {
			continue
		}
		for c := e.phys / punchBlocks; c <= (e.phys+e.n-1)/punchBlocks; c++ {
			if n := len(s.warm); n == 0 || s.warm[n-1] != c {
				s.warm = append(s.warm, c)
			}
		}
	}
}

// giveBack makes holes of the chunks that became warm first, until keep are left; of those that are in use, or partly, again, it
// makes none. Caller holds mu, which is let go meanwhile, and is the checkpoint.
func (s *Store) giveBack(keep int) {
	var holes []extent
	n := max(0, len(s.warm)-keep)
	slices.Sort(s.warm[:n])
	for _, c := range slices.Compact(s.warm[:n:n]) {
		e := s.warmAt(c)
		if s.alloc.anyTaken(e) {
			continue // the header among them
		}
		s.alloc.hold(e) // nobody is given it while the hole is made
		s.freeing += e.n
		if k := len(holes) - 1; k >= 0 && holes[k].phys+holes[k].n == e.phys {
			holes[k].n += e.n
		} else {
			holes = append(holes, e)
		}
	}
	s.warm = slices.Delete(s.warm, 0, n)
	if len(holes) == 0 {
		return
	}
	s.mu.Unlock()
	punched, ok := s.punch(holes)
	s.mu.Lock()
	s.count.Punched += punched
	if s.noPunch = !ok; !ok { // and there is nothing to be kept
		s.warm = nil
	}
	for _, e := range holes {
		s.alloc.release(e)
		s.freeing -= e.n
	}
}

// rest gives back what is more than a store at rest keeps. Caller holds mu, and is the checkpoint.
func (s *Store) rest() {
	slices.Sort(s.warm)
	s.warm = slices.DeleteFunc(slices.Compact(s.warm), func(c uint64) bool { return s.alloc.anyTaken(s.warmAt(c)) })
	if keep := s.restLimit(); len(s.warm) > keep {
		s.giveBack(keep)
		return
	}
	// The last life has left what it had kept: all that is free is looked at once, some at a time. Mostly there are
	// holes already, so nothing is counted.
	var left []uint64
	for !s.noPunch && s.swept*punchBlocks < s.alloc.total && len(left) < sweepChunks {
		if _, known := slices.BinarySearch(s.warm, s.swept); !known {
			left = append(left, s.swept)
		}
		s.swept++
	}
	keep, punched := len(s.warm), s.count.Punched
	s.warm = append(left, s.warm...)
	s.giveBack(keep)
	s.count.Punched = punched
}

const sweepChunks = 4096 // 256 MiB

// preferWarm sends the next large writes to the longest run that was kept. Caller holds mu.
func (s *Store) preferWarm() {
	best, run := extent{}, extent{}
	for _, c := range s.warm {
		e := s.warmAt(c)
		switch {
		case s.alloc.anyTaken(e):
			continue
		case run.phys+run.n == e.phys:
			run.n += e.n
		default:
			run = e
		}
		if run.n > best.n {
			best = run
		}
	}
	if best.n >= largeRun {
		s.alloc.cursor[0] = best.phys
	}
}

// punch makes the holes. A file system that cannot is not asked again.
func (s *Store) punch(holes []extent) (bytes uint64, ok bool) {
	for _, e := range holes {
		if err := s.data.f.Punch(int64(e.phys)*BlockBytes, int64(e.n)*BlockBytes); err != nil {
			return bytes, false
		}
		bytes += e.n * BlockBytes
	}
	return bytes, true
}

// Many small overwrites scatter an object, for each goes to a fresh block. One with more than
// Options.MaxRuns runs, and fewer than goodRun blocks in each, is read after a checkpoint and
// put among the small writes of the next, which lays it side by side. Nothing is logged: its
// bytes are the same. One object for each checkpoint, the worst; the others wait, and a store at
// rest goes on with them.
const goodRun = 8

// moveShare: of what a busy store writes in checkpoints, one part in so many puts objects
// together. What is written at random all the time is scattered again by the next checkpoint, and
// to mend it after each one doubled what the disk had to do.
const moveShare = 8

// mayMove is how many bytes may be put together behind checkpoint c. Caller holds mu.
func (s *Store) mayMove(c *checkpoint) int {
	if !c.busy {
		return s.o.DirtyBytes
	}
	s.saved = min(s.saved+c.wrote/moveShare, s.o.DirtyBytes)
	return s.saved
}

// place names an object.
type place struct {
	pg   wire.PGID
	name string
}

// maxScattered is how many objects wait to be put together; of more the worst are kept.
const maxScattered = 1024

// noteScattered remembers those objects of a checkpoint that are to be put together. Caller holds mu.
func (s *Store) noteScattered(objs []*object) {
	for _, o := range objs {
		at := place{o.pg.id, o.name}
		small := int(o.used)*BlockBytes <= s.o.DirtyBytes/2 // gather has no room for others, and they would stand in the way
		if !o.exists || o.runs <= uint32(s.o.MaxRuns) || o.runs*goodRun <= o.used || !small {
			delete(s.scattered, at)
			continue
		}
		if len(s.scattered) >= maxScattered {
			least, min := place{}, o.runs
			for p, n := range s.scattered {
				if n < min {
					least, min = p, n
				}
			}
			if min == o.runs {
				continue
			}
			delete(s.scattered, least)
		}
		s.scattered[at] = o.runs
	}
}

// nextScattered takes the worst of them, nil: there is none, or it is larger than room and waits.
// Caller holds mu.
func (s *Store) nextScattered(room int) *object {
	for len(s.scattered) > 0 {
		worst, most := place{}, uint32(0)
		for p, n := range s.scattered {
			if n > most || n == most && (p.name < worst.name || p.name == worst.name && p.pg.Num < worst.pg.Num) {
				worst, most = p, n
			}
		}
		o, err := s.peek(worst.pg, worst.name)
		if err == nil && o != nil && int(o.used)*BlockBytes > room {
			return nil
		}
		delete(s.scattered, worst)
		if err == nil && o != nil {
			s.saved = max(0, s.saved-int(o.used)*BlockBytes)
			return o
		}
	}
	return nil
}

// gather makes buffers of all of the object's blocks. An object that changes meanwhile keeps
// what is new; a bad block stays where it is.
func (s *Store) gather(o *object) {
	type block struct {
		i uint32
		r ref
		b *buf
	}
	var todo []block
	s.mu.Lock()
	defer s.unpin(s.pin())
	room := s.o.DirtyBytes/2 - s.dirtyBufs*BlockBytes
	if o.exists && int(o.used)*BlockBytes <= room && s.avail() >= uint64(o.used)+s.reserveBlocks() && s.failed == nil && !s.closing {
		for i, r := range o.refs {
			if r.phys != 0 && o.bufs[uint32(i)] == nil && s.inFlight(r.phys) == nil {
				todo = append(todo, block{i: uint32(i), r: r, b: s.newBuf()})
			}
		}
	}
	s.mu.Unlock()
	good := todo[:0]
	run, refs, most := []byte(nil), []ref(nil), 64
	for a := 0; a < len(todo); { // side by side as they lie there
		refs = append(refs[:0], todo[a].r)
		for b := a + 1; b < len(todo) && len(refs) < most && todo[b].r.phys == todo[b-1].r.phys+1; b++ {
			refs = append(refs, todo[b].r)
		}
		n := len(refs)
		run = slices.Grow(run[:0], n*BlockBytes)[:n*BlockBytes]
		bad, err := s.data.read(run, refs)
		if err != nil && n > 1 {
			most = 1 // the disk does not say which one
			continue
		}
		if bad >= 0 {
			n = bad
		}
		for i := range n {
			copy(todo[a+i].b.b[:], run[i*BlockBytes:])
			good = append(good, todo[a+i])
		}
		if a += n; bad >= 0 {
			a++
		}
	}
	if len(good) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pgs[o.pg.id] != o.pg || o.pg.objs[o.name] != o { // gone from memory meanwhile
		return
	}
	moved := false
	for _, x := range good {
		if o.exists && o.ref(x.i) == x.r && o.bufs[x.i] == nil && s.avail() > s.reserveBlocks() {
			if o.bufs == nil {
				o.bufs = map[uint32]*buf{}
			}
			o.bufs[x.i] = x.b
			s.reserved++
			s.dirtyBufs++
			s.count.Moved += BlockBytes
			moved = true
		} else {
			s.spareBufs = append(s.spareBufs, x.b)
		}
	}
	if moved {
		s.touch(o)
		s.moved = true
	}
}
