package author

import "math"

// Order numbers the changes of one client as its programs have seen them succeed, from 1.
type Order uint64

// Last is the order of a change that has not succeeded yet.
const Last Order = math.MaxUint64

// Cuts has the point from which each program's changes are lost. 0 stands for the loss of a lock.
type Cuts map[Author]Order

// Covers reports whether a change is lost. A lost lock concerns its holder and the descendants. A lost
// change concerns all that are Related to its author.
func (c Cuts) Covers(p *Processes, by Author, at Order) bool {
	for loser, from := range c {
		if at >= from && (from == 0 && p.UnderLock(by, loser) || from > 0 && p.Related(by, loser)) {
			return true
		}
	}
	return false
}

// Add records the loss of a change, and reports whether no earlier loss covers it.
func (c Cuts) Add(p *Processes, by Author, at Order) bool {
	if c.Covers(p, by, at) {
		return false
	}
	c[by] = at
	return true
}

// AnyLock reports whether a lock is lost.
func (c Cuts) AnyLock() bool {
	for _, from := range c {
		if from == 0 {
			return true
		}
	}
	return false
}

// AddLock records the loss of a lock, which precedes all unsynced changes of its holder.
func (c Cuts) AddLock(holder Author) { c[holder] = 0 }
