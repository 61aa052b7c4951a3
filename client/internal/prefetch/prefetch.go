package prefetch

import (
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/dormant"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxFile     = 1 << 20                 // larger files have their own read-ahead
	dirCost     = 8                       // rows that a request is worth
	patience    = 5 * int64(time.Second)  // then an unused guess was wrong
	frugalFor   = 30 * int64(time.Second) // after a recall of caps
	minMisses   = 3                       // lookups before a directory is listed, and one for every rowsPerMiss entries
	rowsPerMiss = 32
)

// Data is the read cache.
type Data interface {
	Prefetch(o *op.Op, in *inode.Inode)
	DropCached(in *inode.Inode)
}

// Walker makes the guesses of one client.
type Walker struct {
	Dormant *dormant.Caps

	inodes   *inode.Table
	requests *request.Sender
	data     Data

	listings, opens streak
	rows, bytes     window
	guessed         *inode.Set
	frugalUntil     int64 // changed by exclusive operations
}

// New returns one that keeps at most so many rows and bytes unused.
func New(requests *request.Sender, data Data, rows, bytes int64) *Walker {
	t := requests.Inodes
	return &Walker{Dormant: &dormant.Caps{}, inodes: t, requests: requests, data: data, guessed: t.NewSet(),
		rows:  window{least: rows / 32, size: rows, most: rows},
		bytes: window{least: bytes / 128, size: bytes / 16, most: bytes}}
}

// Bytes returns how much of the prefetched data was opened, and how much was given up.
func (w *Walker) Bytes() (used, wasted uint64) {
	w.bytes.mu.Lock()
	defer w.bytes.mu.Unlock()
	return w.bytes.used, w.bytes.wasted
}

// Flag returns the one for a lookup or a listing in dir.
func (w *Walker) Flag(dir *inode.Inode) wire.ReqFlags {
	if dir.Cap.Issued().Has(caps.FileCache) || w.opens.on(w.inodes.Env.Now()) {
		return wire.ReqReadAhead
	}
	return 0
}

// Missed precedes a lookup that has to ask the rank. It reports whether it has listed dir instead.
func (w *Walker) Missed(o *op.Op, dir *inode.Inode) bool {
	s := &dir.AsDir().Walk
	if dir.Dir.AskReadAt != 0 { // its files may all have been open before
		w.Dormant.Reading(dir)
	}
	if s.Listing() {
		return w.AwaitListing(o, dir) == nil
	}
	if s.Missed(dir.Dir.Names.Gen()) < max(minMisses, int(dir.Attr.Size/rowsPerMiss)) {
		return false
	}
	if w.calm(dir) && w.Dormant.TakesListing(dir) { // however large it is, no row is wasted
		s.BeginListing()
	} else if w.inodes.Env.Now() < w.frugalUntil || !w.reserveListing(dir) {
		return false
	}
	w.list(o, dir)
	return true
}

// Recalled notes that a rank has too many caps out. Lookups then cause no listings for a while, since
// most of their caps stay unused. It needs an exclusive operation.
func (w *Walker) Recalled() { w.frugalUntil = w.inodes.Env.Now() + frugalFor }

// AwaitListing waits for a prefetch of dir's listing that is under way. A revoke of Fs ends the wait,
// since the prefetch may be queued behind it.
func (w *Walker) AwaitListing(o *op.Op, dir *inode.Inode) (err error) {
	for dir.AsDir().Walk.Listing() && w.calm(dir) && err == nil {
		err = dir.Wait(o, op.ForLocal)
	}
	return err
}

// Found follows a lookup that the cache has answered.
func (w *Walker) Found(dir *inode.Inode) { w.used(dir, 1) }

// Listed follows when a program has got the last rows of dir.
func (w *Walker) Listed(o *op.Op, dir *inode.Inode) {
	w.used(dir, dir.Guess.Amount())
	if w.listings.add(w.inodes.Env.Now()) {
		w.runAhead(dir, false)
		w.inodes.Visit(o, dir.Location().Parent, func(parent *inode.Inode) { w.runAhead(parent, false) })
	}
}

// Opened follows the first open of a file, for reading. asked: that needed a request.
func (w *Walker) Opened(o *op.Op, in *inode.Inode, asked bool) {
	w.used(in, in.Guess.Amount())
	if w.opens.add(w.inodes.Env.Now()) {
		w.inodes.Visit(o, in.Location().Parent, func(dir *inode.Inode) {
			if !asked {
				w.used(dir, 1)
			}
			w.runAhead(dir, asked)
			w.Dormant.Reading(dir)
		})
	}
}

// WillRead precedes the lookups for an item of a batch, so that they bring the caps for reading.
func (w *Walker) WillRead() { w.opens.add(w.inodes.Env.Now()) }

// OpenedInBatch is Opened for a program that says what it needs, so that no data is guessed.
func (w *Walker) OpenedInBatch(o *op.Op, in *inode.Inode) {
	w.inodes.Visit(o, in.Location().Parent, w.Dormant.Reading)
}

// calm reports whether dir can be listed without disturbing another client.
func (w *Walker) calm(dir *inode.Inode) bool {
	unshared := dir.IsDir() && dir.Knows(wire.MaskFile) && dir.HasFs() && !dir.HasParts()
	ending := w.inodes.Env.Leaving || w.inodes.Sessions.Closing
	return unshared && dir.At.IsOpen() && !ending && w.inodes.Env.Wrong == 0
}

func (w *Walker) windowOf(in *inode.Inode) *window {
	if in.IsDir() {
		return &w.rows
	}
	return &w.bytes
}

// guess reserves room for something of in.
func (w *Walker) guess(in *inode.Inode, amount int64) bool {
	if !w.windowOf(in).take(amount) {
		return false
	}
	in.Guess.Add(amount, w.inodes.Env.Now())
	w.guessed.Add(in)
	return true
}

func (w *Walker) used(in *inode.Inode, amount int64) {
	g := &in.Guess
	if amount = min(amount, g.Amount()); amount == 0 {
		return
	}
	w.windowOf(in).settle(amount, amount)
	if g.Use(amount, w.inodes.Env.Now()) {
		w.guessed.Remove(in)
	}
}

// Drop gives up the guess about in, if there is one.
func (w *Walker) Drop(in *inode.Inode) {
	if n := in.Guess.Amount(); n > 0 {
		w.windowOf(in).settle(n, -n)
		in.Guess.GiveUp()
		w.guessed.Remove(in)
	}
	w.data.DropCached(in)
}

// Tick gives up the guesses that have stayed unused.
func (w *Walker) Tick(o *op.Op, now int64) {
	for in := range w.guessed.Each(o) {
		if now-in.Guess.At() >= patience {
			w.Drop(in)
		}
	}
}
