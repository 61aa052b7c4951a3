// Package timeouts tracks which names of a directory the kernel may trust without asking.
//
// A timeout begins when the thread that asked applies the reply, at an unknown moment. So a name is
// trusted until that thread is seen to have moved on, and for one timeout from then.
package timeouts

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// Timeout is how long the kernel may trust a name, and so how long a revoke is held up if the
	// name can be neither expired nor revalidated.
	Timeout = int64(wire.MaxChangeHold)
	// No timeouts are given for so long after a revoke, and after a change of this client. A client
	// that makes names beside others would only pay for expiring them.
	afterRevoke = 2 * int64(time.Second)
	afterChange = 500 * int64(time.Millisecond)

	maxNames   = 8192 // of one directory
	maxThreads = 256

	// Listing stands for all names in a reply to READDIRPLUS.
	Listing = ""
)

// Names is the state of one directory, guarded by the inode's lock.
type Names struct {
	writing  int     // replies with a timeout that the kernel has not got yet
	expiring int     // expiries in progress
	changing int     // changes of this client in progress
	rename   *Rename // the latest one of this client into or out of the directory

	created string // by the kernel's last change, unless the name has got a timeout since

	// When a cap or lease was last revoked, a lease was, and a change of this client ended.
	revoked, unleased, changed int64

	until   map[string]int64 // the end of each name's timeout
	last    int64            // the latest of them
	threads map[uint32]Reply // that may not have applied their last reply
	leaving map[string]int   // names by the number of expiries that have them in hand
	inos    map[string]wire.Ino
	stalls  uint  // expiries that had to wait for the timeouts to end
	stalled int64 // when the last of them did
	swept   int64
}

// Reply identifies one that a thread was given.
type Reply struct {
	name   string
	serial uint64
}

// Rename is one of this client that the kernel may not have applied.
type Rename struct {
	Answered func() bool
	Request  uint64 // the kernel's
	Thread   uint32
	Dirs     [2]wire.Ino
	Names    [2]string
}

// Writing reports whether the kernel has yet to get a reply with a timeout.
func (t *Names) Writing() bool { return t.writing > 0 }

// BeginWrite precedes such a reply.
func (t *Names) BeginWrite() { t.writing++ }

// EndWrite follows when it is written, and reports whether an expiry has been waiting for that.
func (t *Names) EndWrite() (awaited bool) {
	t.writing--
	return t.writing == 0 && t.expiring > 0
}

// Suspend lets no name get a timeout until Resume, so that an expiry misses none.
func (t *Names) Suspend() { t.expiring++ }

// Resume ends one Suspend.
func (t *Names) Resume() { t.expiring-- }

// Changing reports whether a change of this client is in progress.
func (t *Names) Changing() bool { return t.changing > 0 }

// BeginChange lets no name get a timeout until EndChange, since the rank revokes nothing from the
// author of a change.
func (t *Names) BeginChange() { t.changing++ }

// EndChange follows the change's reply.
func (t *Names) EndChange(now int64) {
	t.changing--
	t.changed = now
}

// Created follows the kernel's creation of a name. Its reply replaces the timeout of the absent name by none.
func (t *Names) Created(name string) { t.created = name }

// KernelLocked precedes a change for which the kernel holds the directory's lock. So it has applied its last
// creation, and the rename of that new file needs no hold.
func (t *Names) KernelLocked() {
	if t.created != "" {
		delete(t.until, t.created)
		delete(t.inos, t.created)
		t.created = ""
	}
}

// Steady reports whether neither an expiry nor a change is in progress.
func (t *Names) Steady() bool { return t.expiring <= 0 && t.changing <= 0 }

// LastRename is the latest one of this client into or out of the directory, or nil.
func (t *Names) LastRename() *Rename { return t.rename }

// Renaming remembers a rename until Sweep finds the directory idle.
func (t *Names) Renaming(mv *Rename) { t.rename = mv }

// FsRevoked ends the calm for the names of files.
func (t *Names) FsRevoked(now int64) { t.revoked = now }

// LeaseRevoked ends it for all names.
func (t *Names) LeaseRevoked(now int64) { t.revoked, t.unleased = now, now }

// Calm reports whether timeouts are likely to run out before they must be taken back. Names of
// directories are few and every path walk needs them, so they get one even just after a change.
func (t *Names) Calm(now int64, isDir bool) bool {
	within := func(since, span int64) bool { return since != 0 && now-since < span }
	if t.stalls > 0 && now-t.stalled < int64(time.Minute)<<min(t.stalls-1, 6) || within(t.unleased, afterRevoke) {
		return false
	}
	return isDir || !within(t.revoked, afterRevoke) && !within(t.changed, afterChange)
}

// JustChanged reports whether this client is changing the directory, or did a moment ago.
func (t *Names) JustChanged(now int64) bool {
	return t.changing > 0 || t.changed != 0 && now-t.changed < afterChange/5
}

// Stalled notes an expiry that had to wait for the timeouts.
func (t *Names) Stalled(now int64) { t.stalls, t.stalled = t.stalls+1, now }

// HasRoom reports whether one more name and thread can be remembered.
func (t *Names) HasRoom(name string, thread uint32) bool {
	_, hasName := t.until[name]
	_, hasThread := t.threads[thread]
	return (hasName || len(t.until) < maxNames) && (hasThread || len(t.threads) < maxThreads)
}

// Give records a timeout for a name that leads to ino, or to nothing.
func (t *Names) Give(name string, ino wire.Ino, until int64) {
	if t.until == nil {
		t.until, t.threads, t.inos = map[string]int64{}, map[uint32]Reply{}, map[string]wire.Ino{}
	}
	if name == t.created {
		t.created = ""
	}
	t.extend(name, until)
	t.Rebind(name, ino)
}

func (t *Names) extend(name string, until int64) {
	t.until[name], t.last = max(t.until[name], until), max(t.last, until)
}

// Answer follows Give, and records which thread gets the reply. Its earlier one is applied by now.
func (t *Names) Answer(thread uint32, name string, serial uint64, until int64) {
	t.movedOn(thread, until)
	t.threads[thread] = Reply{name, serial}
}

// Rebind records that the kernel gets another inode for a name, if it trusts the name.
func (t *Names) Rebind(name string, ino wire.Ino) {
	if ino == 0 {
		delete(t.inos, name)
	} else if t.inos != nil && t.Tracks(name) {
		t.inos[name] = ino
	}
}

// Ino returns the inode that the kernel has under a trusted name, or 0.
func (t *Names) Ino(name string) wire.Ino { return t.inos[name] }

// Tracks reports whether a name has a timeout or is losing it.
func (t *Names) Tracks(name string) bool { return t.until[name] != 0 || t.leaving[name] > 0 }

// Active reports whether the kernel may trust any name, or a reply is on its way.
func (t *Names) Active(now int64) bool {
	return t.writing > 0 || t.expiring > 0 || now < t.last || len(t.threads) > 0
}

// Pending returns the replies that their threads may not have applied.
func (t *Names) Pending() iter.Seq2[uint32, Reply] { return maps.All(t.threads) }

// Applied notes that a thread has applied r, perhaps just now. Its names are trusted until then.
func (t *Names) Applied(thread uint32, r Reply, until int64) {
	if t.threads[thread] == r {
		t.movedOn(thread, until)
	}
}

func (t *Names) movedOn(thread uint32, until int64) {
	r, pending := t.threads[thread]
	delete(t.threads, thread)
	if _, ok := t.until[r.name]; ok && pending {
		t.extend(r.name, until)
	} else if pending && r.name == Listing {
		for name := range t.until {
			t.extend(name, until)
		}
	}
}

// Trusted yields the names that the kernel may trust. It forgets the others that it meets.
func (t *Names) Trusted(now int64) iter.Seq[string] {
	return func(yield func(string) bool) {
		pending := make(map[string]bool, len(t.threads))
		for _, r := range t.threads {
			pending[r.name] = true
		}
		for name, until := range t.until {
			if now >= until && !pending[name] && !pending[Listing] {
				delete(t.until, name)
			} else if !yield(name) {
				return
			}
		}
	}
}

// Threads lists those that may not have applied a reply about a name that passes.
func (t *Names) Threads(pass func(name string) bool) (threads []uint32) {
	for thread, r := range t.threads {
		if r.name == Listing || pass(r.name) {
			threads = append(threads, thread)
		}
	}
	return threads
}

// Sweep forgets the names whose timeouts have ended, and reports whether nothing is left.
func (t *Names) Sweep(now int64) (empty bool) {
	if len(t.threads) > 0 || t.writing > 0 || t.expiring > 0 || t.rename != nil && t.changing > 0 {
		if now-t.swept < 5*Timeout {
			return false
		}
	} else if now >= t.last {
		t.until, t.threads, t.inos, t.rename = nil, nil, nil, nil
		return true
	}
	t.swept = now
	for range t.Trusted(now) {
	}
	maps.DeleteFunc(t.inos, func(name string, _ wire.Ino) bool { return !t.Tracks(name) })
	return false
}

// BeginExpiry takes the trusted names that pass. It returns them with the threads that must apply
// their replies before the names can be expired.
func (t *Names) BeginExpiry(now int64, pass func(name string) bool) (names []string, threads []uint32) {
	if t.leaving == nil {
		t.leaving = map[string]int{}
	}
	for name := range t.Trusted(now) {
		if pass(name) {
			names = append(names, name)
			t.leaving[name]++
			delete(t.until, name)
		}
	}
	return names, t.Threads(func(name string) bool { return t.leaving[name] > 0 })
}

// EndExpiry follows when the threads have moved on and the kernel has forgotten the names.
func (t *Names) EndExpiry(names []string, threads []uint32, until int64) {
	for _, name := range names {
		if t.leaving[name]--; t.leaving[name] == 0 {
			delete(t.leaving, name)
		}
	}
	for _, thread := range threads {
		t.movedOn(thread, until)
	}
}

// Leaving reports whether an expiry has a name in hand that passes.
func (t *Names) Leaving(pass func(name string) bool) bool {
	for name := range t.leaving {
		if pass(name) {
			return true
		}
	}
	return false
}

// Any passes every name.
func Any(string) bool { return true }

// Only passes the given names.
func Only(names ...string) func(string) bool {
	return func(name string) bool { return slices.Contains(names, name) }
}

// carried is what a rename takes from one name to the other.
type carried struct {
	until   int64
	ino     wire.Ino
	threads map[uint32]Reply
}

func (t *Names) lift(name string, now int64) carried {
	c := carried{until: t.until[name], ino: t.inos[name]}
	if t.leaving[name] > 0 { // its expiry waits for the rename, and will then miss the dentry
		c.until = max(now, c.until)
	}
	for thread, r := range t.threads {
		if r.name == name {
			delete(t.threads, thread)
			if c.threads == nil {
				c.threads = map[uint32]Reply{}
			}
			c.threads[thread] = r
		}
	}
	return c
}

func (t *Names) set(name string, c carried, now int64) {
	if c.until == 0 {
		return
	}
	t.Give(name, c.ino, max(c.until, now+Timeout))
	for thread, r := range c.threads {
		if t.threads[thread].serial < r.serial {
			t.Answer(thread, name, r.serial, now+Timeout)
		}
	}
}

// Move follows the kernel, which carries a dentry's timeout along to its new name (N5). The old
// timeouts stay too, because the kernel learns of the rename later than the client. It reports
// whether a timeout has moved.
func Move(from *Names, name string, to *Names, newName string, exchange bool, now int64) bool {
	source, target := from.lift(name, now), to.lift(newName, now)
	to.set(newName, source, now)
	if exchange {
		from.set(name, target, now)
	}
	return source.until != 0 || exchange && target.until != 0
}
