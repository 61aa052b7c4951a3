package op

import (
	"time"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/wire"
)

// sweepInterval is how often the stops of ended sessions are dropped.
const sweepInterval = int64(10 * time.Second)

// OpenFile is one through which a call makes its change.
type OpenFile interface {
	// Writable returns an error if an eviction has ended changes through the file.
	Writable() error
}

// Intent is what Admit needs to know about a call. A request keeps it, since it may be sent again.
type Intent struct {
	By       author.Author
	destroys bool      // a file, or some of its data
	born     wire.Time // when that file was made; zero: unknown
	through  OpenFile  // may be nil
	reclaims uint64    // that had ended when the call began
}

// Admit decides whether a call may change anything. Every change passes it after its last wait: a request
// when it is sent or completed from the cache, and a write when it has its caps. It refuses
//
//   - a change through an open file that has lost its locks or its data;
//   - any change by a program that has lost a lock, until it closes that file;
//   - a call that has waited through a reclaim in which its program lost a change or a lock;
//   - a call that destroys something older than a loss of its program, until that knows of the loss.
func (e *Env) Admit(call Intent) error {
	if call.through != nil {
		if err := call.through.Writable(); err != nil {
			return err
		}
	}
	switch {
	case len(e.Holders.LostBy(call.By)) > 0,
		call.reclaims < e.cutBy && e.cuts.Covers(&author.Processes{}, call.By, author.Last),
		call.destroys && e.Stops.Protect(call.born, call.By):
		return ErrLost
	}
	return nil
}

// Reclaimed ends a reclaim, and takes over its cuts. It needs an exclusive operation.
func (e *Env) Reclaimed(cuts author.Cuts) {
	e.reclaims++
	if len(cuts) > 0 {
		e.cuts, e.cutBy = cuts, e.reclaims
	}
}

// SweepStops drops the stops of ended sessions from time to time. Only the client's tick calls it.
func (e *Env) SweepStops(o *Op, now int64) {
	if !e.Stops.Any() || now-e.sweptAt < sweepInterval {
		return
	}
	e.sweptAt = now
	o.Unlocked(func() {
		if err := e.Stops.Sweep(); err != nil {
			e.Log.Warn().Err(err).Msg("cannot tell whether the programs that have lost changes have ended")
		}
	})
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

// Through names the open file that the operation changes.
func (o *Op) Through(f OpenFile) { o.intent.through = f }

// Destroying says that the operation deletes, truncates or overwrites a file that was made at the given
// time. Zero stands for any time.
func (o *Op) Destroying(born wire.Time) {
	// Neither a server's next request nor a caller without a process relies on an unsynced change.
	o.intent.destroys = !o.Serves && (o.Thread || o.PID != 0)
	o.intent.born = born
}

// Sparing takes Destroying back.
func (o *Op) Sparing() { o.intent.destroys = false }

// Stopped reports whether Admit depends on the age of what the operation destroys.
func (o *Op) Stopped() bool {
	return o.env.Stops.Any() && o.env.Stops.Protect(wire.Time{}, o.Intent().By)
}

// Admit is Env.Admit for the operation.
func (o *Op) Admit() error { return o.env.Admit(o.Intent()) }
