// Package update builds journal entries. An update changes the cache in place, names the objects in
// an Entry and submits it, all in one step. The entry has their whole new records (ES5). It is
// encoded on submission, so nothing is copied.
package update

import (
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// Entry collects what one update has changed.
type Entry struct {
	record.Update
	cache.Change
	Cause
	ReplyStamp journal.Pos  // of the early reply to Update.Session
	Edited     *cache.Inode // see AddEdit
	unstamped  bool
}

// AddEdit is AddInode for a change of data or attributes, which a backup must see. An entry has at
// most one.
func (e *Entry) AddEdit(in *cache.Inode) {
	e.AddInode(in)
	e.Edited = in
}

// Hooks tell the components above of stamped entries. Each may be nil.
type Hooks struct {
	Submitting func(*Entry)                          // also for an unstamped one; it may add to Parts
	Changing   func(e *Entry, primary *cache.Dentry) // before its record is encoded
	Submitted  func(*cache.Change)
}

// Journal submits a rank's entries, one at a time.
type Journal struct {
	log      *mdlog.Log
	cache    *cache.Cache
	hooks    Hooks
	entry    Entry
	open     bool
	deferred []record.Transaction
}

// New returns a journal that appends to log.
func New(log *mdlog.Log, c *cache.Cache, hooks Hooks) *Journal {
	return &Journal{log: log, cache: c, hooks: hooks}
}

// Busy reports whether an entry is open.
func (j *Journal) Busy() bool { return j.open }

// Defer adds a record that needs no entry of its own to the next one.
func (j *Journal) Defer(rec record.Transaction) { j.deferred = append(j.deferred, rec) }

// Begin opens an entry, which is valid until it is submitted.
func (j *Journal) Begin() *Entry {
	must.Holdf(!j.open, "an entry is open already")
	e := &j.entry
	e.Reset()
	e.Update = record.Update{Dentries: e.Dentries[:0], Headers: e.Headers[:0], Parts: j.deferred}
	e.Cause = Cause{Events: e.Events[:0]}
	e.ReplyStamp, e.Edited, e.unstamped = 0, nil, false
	j.open, j.deferred = true, nil
	return e
}

// BeginUnstamped opens an entry that changes no attribute or name that clients see, such as one
// with recursive statistics. Replies that show its objects do not wait for it.
func (j *Journal) BeginUnstamped() *Entry {
	e := j.Begin()
	e.unstamped = true
	return e
}

// Submit journals e and stamps its objects. It returns the position that its effects wait for.
func (j *Journal) Submit(e *Entry) journal.Pos {
	must.Holdf(j.open && j.log.Writable(), "no entry to submit, or no journal")
	for _, dn := range e.Changed() {
		if dn.Kind() == record.Primary && !e.unstamped && j.hooks.Changing != nil {
			j.hooks.Changing(e, dn)
		}
	}
	if j.hooks.Submitting != nil {
		j.hooks.Submitting(e)
	}
	start := j.log.End()
	segment := start
	if e.Tables == nil && j.log.Segments() > 0 { // else the entry begins one
		segment = j.log.LastSegment()
	}
	e.Fill(&e.Update, segment)
	pos := j.log.Commit(e.Append(j.log.Begin()), !e.unstamped)
	j.cache.Journaled(&e.Change, start, pos)
	j.open = false
	if !e.unstamped {
		e.Stamp(pos, e.Session, e.ReplyStamp)
		if j.hooks.Submitted != nil {
			j.hooks.Submitted(&e.Change)
		}
	}
	return pos
}

// SubmitInode submits an entry with the record of in alone.
func (j *Journal) SubmitInode(in *cache.Inode) journal.Pos {
	e := j.Begin()
	e.AddInode(in)
	return j.Submit(e)
}
