package holders

import "slices"

// evidence is what tells the open file description with a lost lock from the others of its file. The kernel
// does not say which description a FUSE handle belongs to, so the mount goes by who has opened and locked what.
type evidence struct {
	descriptions []description
	exact        bool           // no description is listed twice
	witnesses    []uint32       // processes that have opened or locked the handle, or are known to share it
	others       map[uint32]int // how many of the file's other handles each process has opened or locked
	waiters      []uint32       // processes that have asked for a lock through another handle
}

// sharers returns the processes that may have the locked description.
func (e evidence) sharers() []uint32 {
	held := map[uint32]int{}
	for _, d := range e.descriptions {
		for _, pid := range d {
			held[pid]++
		}
	}
	// A process that has no more descriptions than other handles has none left for the lock. It may be a
	// reader, or wait for the lock.
	isOutsider := func(pid uint32) bool { return held[pid] <= e.others[pid] }
	isWitness := func(pid uint32) bool { return slices.Contains(e.witnesses, pid) }
	// A witness may have passed on its other handles instead of the lock's, unless it waits through one.
	isSurelyOutside := func(pid uint32) bool { return isOutsider(pid) && (!isWitness(pid) || slices.Contains(e.waiters, pid)) }
	var possible, witnessed, doubtful []uint32
	for _, d := range e.descriptions {
		if slices.ContainsFunc(d, isSurelyOutside) {
			continue
		}
		if slices.ContainsFunc(d, isOutsider) {
			doubtful = append(doubtful, d...)
			continue
		}
		possible = append(possible, d...)
		if slices.ContainsFunc(d, isWitness) {
			witnessed = append(witnessed, d...)
		}
	}
	if e.exact && len(witnessed) > 0 {
		possible = witnessed
	}
	possible = append(possible, doubtful...)
	slices.Sort(possible)
	return slices.Compact(possible)
}
