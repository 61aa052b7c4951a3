package op

import (
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/wire"
)

// sweepInterval is how often the ledger of losses looks for ended sessions.
const sweepInterval = int64(10 * time.Second)

// ErrVictimUnknown refuses a removal that might be admitted if it said how old its file is.
var ErrVictimUnknown = fmt.Errorf("%w", ErrLost)

// OpenFile is one through which a call makes its change.
type OpenFile interface {
	// Writable returns an error if an eviction has ended changes through the file.
	Writable() error
}

// Intent is what Admit needs to know about a call. A request keeps it, since it may be sent again.
type Intent struct {
	By       author.Author
	destroys bool      // a file, or some of its data
	removes  bool      // by a deletion, truncation or replacement, and not by an overwrite
	born     wire.Time // when that file was made; zero: unknown
	pagesOf  wire.Ino  // the file whose mappings the kernel writes back, or 0
	through  OpenFile  // may be nil
	reclaims uint64    // that had ended when the call began
}

// Removes reports whether the call may delete, truncate or replace a file.
func (i Intent) Removes() bool { return i.destroys && i.removes }

// Admit decides whether a call may change anything. Every change passes it after its last wait: a request
// when it is sent or completed from the cache, and a write when it has its caps. It refuses
//
//   - a change through an open file that has lost its locks or its data;
//   - any change by a program that has lost a lock, until it closes that file;
//   - a call that has waited through a reclaim in which its program lost a change or a lock, except for the
//     write-back of stores, on which the reclaim has decided;
//   - a call that destroys something older than a loss of its program, until that knows of the loss;
//   - anybody's removal of an older file, if it has waited through a reclaim that lost a change.
func (e *Env) Admit(call Intent) error {
	if call.through != nil {
		if err := call.through.Writable(); err != nil {
			return err
		}
	}
	switch {
	case len(e.Holders.LostBy(call.By)) > 0,
		call.pagesOf != 0 && e.Holders.GuardsPages(call.pagesOf),
		!call.WritesBack() && call.reclaims < e.lossy.reclaims && e.lossy.cuts.Covers(&author.Processes{}, call.By, author.Last),
		call.destroys && e.Losses.Protects(call.born, call.By):
		return ErrLost
	case !call.Removes() || !e.heldUp(call) || !call.born.Before(e.lossy.at):
		return nil
	case call.born == wire.Time{}:
		return ErrVictimUnknown
	}
	return ErrLost
}

// SweepLosses tells the ledger from time to time which sessions have ended. Only the client's tick calls it.
func (e *Env) SweepLosses(o *Op, now int64) {
	if now-e.sweptAt >= sweepInterval {
		e.sweptAt = now
		o.Unlocked(e.Losses.Sweep)
	}
}

// NextOrder numbers a change that succeeds now.
func (e *Env) NextOrder() author.Order { return author.Order(e.order.Add(1)) }

// LastOrder returns the number of the latest change.
func (e *Env) LastOrder() author.Order { return author.Order(e.order.Load()) }

// NextRequest is NextOrder for a request.
func (e *Env) NextRequest() author.Order {
	at := e.order.Add(1)
	for last := e.lastRequest.Load(); last < at && !e.lastRequest.CompareAndSwap(last, at); {
		last = e.lastRequest.Load()
	}
	return author.Order(at)
}

// LastRequest returns the number of the latest request.
func (e *Env) LastRequest() author.Order { return author.Order(e.lastRequest.Load()) }

// AuthorOf returns a caller's ids, without the session of a thread.
func AuthorOf(k *Caller) author.Author {
	a := author.Author{UID: k.UID, Thread: k.PID}
	if !k.Thread {
		a.Thread, a.Session = 0, k.PID
	}
	if k.Idmapped != nil { // its creates have another uid than its other calls
		a.UID = author.AnyUser
	}
	return a
}

// Intent describes the operation as a change.
func (o *Op) Intent() Intent {
	if !o.attributed {
		o.ActFor(AuthorOf(&o.Caller).WithSession())
	}
	return o.intent
}

// ActFor attributes the operation's changes to another than its caller.
func (o *Op) ActFor(a author.Author) {
	o.intent.By = a
	o.attributed = true
}

// WritingBack says that the operation carries stores to the mappings of a file, and counts it for an author.
func (o *Op) WritingBack(file wire.Ino, a author.Author) {
	o.ActFor(a)
	o.intent.pagesOf = file
}

// WritesBack reports whether the change carries stores to a mapping.
func (i Intent) WritesBack() bool { return i.pagesOf != 0 }

// NoteLostStores records a failed write-back of a mapping. Their program has gone on as if the stores had succeeded.
func (e *Env) NoteLostStores() { e.lostStores.Store(uint64(e.NextOrder())) }

// LastLostStores returns the point of the latest such failure, or 0.
func (e *Env) LastLostStores() author.Order { return author.Order(e.lostStores.Load()) }

// Through names the open file that the operation changes.
func (o *Op) Through(f OpenFile) { o.intent.through = f }

// Removing says that the operation deletes, truncates or replaces a file that was made at the given time.
// Zero stands for any time.
func (o *Op) Removing(born wire.Time) {
	o.Overwriting(born)
	o.intent.removes = true
}

// Overwriting is Removing for an operation that changes a file's data in place.
func (o *Op) Overwriting(born wire.Time) {
	// Neither a server's next request nor a caller without a process relies on an unsynced change.
	o.intent.destroys = !o.Serves && (o.Thread || o.PID != 0)
	o.intent.born = born
}

// Sparing takes Removing back.
func (o *Op) Sparing() { o.intent.destroys = false }

// Stopped reports whether Admit depends on the age of what the operation destroys.
func (o *Op) Stopped() bool {
	e := o.env
	return e.Losses.AnyStop() && e.Losses.Protects(wire.Time{}, o.Intent().By) || e.heldUp(o.Intent())
}

// Asker describes the caller to the ledger of losses.
func (o *Op) Asker(admin bool) loss.Asker {
	user := o.UID
	if o.Idmapped != nil { // a container's mount maps the ids as its user namespace does
		user = author.UserInNamespace(o.PID, o.UID)
	}
	return loss.Asker{Author: o.Intent().By, User: user, Admin: admin}
}

// Admit is Env.Admit for the operation.
func (o *Op) Admit() error { return o.env.Admit(o.Intent()) }
