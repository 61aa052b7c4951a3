// Package prefetchstate records, for one inode, what package prefetch has guessed and how far it has
// come. The inode's lock guards everything here.
package prefetchstate

import (
	"time"

	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
)

// Guess is what was prefetched of an inode and is still unused: rows of a directory, or bytes of a file.
type Guess struct{ amount, at int64 }

// Amount is the number of those rows or bytes.
func (g *Guess) Amount() int64 { return g.amount }

// At is when the guess was last extended or used.
func (g *Guess) At() int64 { return g.at }

// Add extends the guess.
func (g *Guess) Add(amount, now int64) {
	g.amount += amount
	g.at = now
}

// Use takes a part of Amount as right, and reports whether nothing is left.
func (g *Guess) Use(amount, now int64) (all bool) {
	g.amount -= amount
	g.at = now
	return g.amount == 0
}

// GiveUp takes the rest as wrong.
func (g *Guess) GiveUp() { *g = Guess{} }

// StatAhead is a getattr after which the rank keeps the attributes still for a moment.
type StatAhead struct {
	call  *session.Call
	at    *session.Session
	link  uint64
	until int64

	leads bool
	took  time.Duration
}

// Lead marks the first of a batch. took is what the stat before it has cost.
func (s *StatAhead) Lead(took time.Duration) { s.leads, s.took = true, took }

// TakeLead removes that mark, and reports whether it was there.
func (s *StatAhead) TakeLead() (took time.Duration, leads bool) {
	leads, s.leads = s.leads, false
	return s.took, leads
}

// NewStatAhead precedes the start of a call to a rank.
func NewStatAhead(cl *session.Call, at *session.Session, until int64) *StatAhead {
	return &StatAhead{call: cl, at: at, link: at.LinkGen, until: until}
}

// Call is the getattr.
func (s *StatAhead) Call() *session.Call { return s.call }

// Until is counted from before the request, so it comes before the end of the rank's hold.
func (s *StatAhead) Until() int64 { return s.until }

// Holds reports whether the inode's present rank keeps the attributes still. It accepts nil.
func (s *StatAhead) Holds(at *session.Session, now func() int64) bool {
	if s == nil || !op.Fired(s.call.Done) {
		return false
	}
	granted := s.call.Reply != nil && s.call.Reply.Held
	return granted && now() < s.until && at == s.at && at.LinkGen == s.link
}

// Cursor is the next row of a listing that is to be prefetched.
type Cursor struct{ next int }

// Next is the index of that row.
func (c *Cursor) Next() int { return c.next }

// Advance follows when the row needs nothing more.
func (c *Cursor) Advance() { c.next++ }

// Rewind goes back to the first row.
func (c *Cursor) Rewind() { c.next = 0 }

// Walk is how far prefetching has come in a directory.
type Walk struct {
	Files, Dirs Cursor

	age              dentry.Age // of the listing that the cursors refer to
	misses           int        // lookups that had to ask since the last listing
	missGen          uint64     // the generation of the names in which they were
	relisted         uint64     // the generation in which it was listed for the caps of its files
	listing, running bool

	lister   uint32 // the thread that began the last listing
	nextStat int
	statAt   int64

	lastName, nextName string // that was created last, and that would continue the series
}

// Follow rewinds the cursors if the directory's listing is a new one.
func (w *Walk) Follow(age dentry.Age) {
	if w.age != age {
		w.age = age
		w.Files.Rewind()
		w.Dirs.Rewind()
	}
}

// Missed counts a lookup that has to ask, and returns how many there were in this generation of the
// names. Where Fs comes and goes, no listing would last.
func (w *Walk) Missed(gen uint64) int {
	if gen != w.missGen {
		w.missGen, w.misses = gen, 0
	}
	w.misses++
	return w.misses
}

// Listing reports whether a prefetch of the directory itself is under way.
func (w *Walk) Listing() bool { return w.listing }

// BeginListing precedes one. It answers the lookups that have missed so far.
func (w *Walk) BeginListing() {
	w.listing = true
	w.misses = 0
}

// EndListing follows it, also after a failure.
func (w *Walk) EndListing() { w.listing = false }

// MayRelist reports whether the directory may be listed for the caps of its files: once in a generation.
func (w *Walk) MayRelist(gen uint64) bool { return w.relisted != gen }

// Relist precedes such a listing.
func (w *Walk) Relist(gen uint64) { w.relisted = gen }

// Running reports whether a prefetch of the entries is under way. Only that one moves the cursors on.
func (w *Walk) Running() bool { return w.running }

// BeginRun precedes one.
func (w *Walk) BeginRun() { w.running = true }

// EndRun follows it.
func (w *Walk) EndRun() { w.running = false }

// ListedBy records that a thread begins to list the directory, and may stat its files in turn.
func (w *Walk) ListedBy(thread uint32, now int64) {
	w.lister = thread
	w.nextStat = 0
	w.statAt = now
}

// FollowsListing reports whether a stat is by that thread, within pause of its listing or last batch.
func (w *Walk) FollowsListing(thread uint32, now, pause int64) bool {
	return w.lister == thread && now-w.statAt < pause
}

// NextStat is the row after the thread's last stat that had to ask.
func (w *Walk) NextStat() int { return w.nextStat }

// Statted records a stat of the row at an offset from NextStat. It reports whether a batch is due,
// which it is from the second stat on.
func (w *Walk) Statted(offset int, now int64) (batch bool) {
	first := w.nextStat == 0
	w.nextStat += offset + 1
	if !first {
		w.statAt = now
	}
	return !first
}

// Created records a new name. It returns the name that would continue the series, and reports whether
// this one was foreseen in the same way.
func (w *Walk) Created(name string, successor func(previous, name string) string) (next string, foreseen bool) {
	foreseen = name == w.nextName
	w.nextName = successor(w.lastName, name)
	w.lastName = name
	return w.nextName, foreseen
}
