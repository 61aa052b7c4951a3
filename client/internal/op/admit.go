package op

import "github.com/capstan-fs/capstan/client/internal/author"

// OpenFile is one through which a call makes its change.
type OpenFile interface {
	// Writable returns an error if an eviction has ended changes through the file.
	Writable() error
}

// Intent is what Admit needs to know about a call. A request keeps it, since it may be sent again.
type Intent struct {
	By       author.Author
	pid      uint32
	removes  bool     // a name
	through  OpenFile // may be nil
	reclaims uint64   // that had ended when the call began
}

// Admit decides whether a call may change anything. Every change passes it after its last wait: a request
// when it is sent or completed from the cache, and a write when it has its caps. It refuses
//
//   - a change through an open file that has lost its locks or its data;
//   - any change by a program that has lost a lock, until it closes that file;
//   - a call that has waited through a reclaim in which its program lost a change or a lock.
func (e *Env) Admit(call Intent) error {
	if call.through != nil {
		if err := call.through.Writable(); err != nil {
			return err
		}
	}
	followsLoss := call.reclaims < e.cutBy && e.cuts.Covers(&author.Processes{}, call.By, author.Last)
	if e.walkers.continues(call, e.Now) {
		followsLoss = followsLoss || e.cuts.OfChanges().Covers(&author.Processes{}, call.By, author.Last)
	}
	if followsLoss || len(e.Holders.LostBy(call.By)) > 0 {
		return ErrLost
	}
	return nil
}

// Reclaimed ends a reclaim, and takes over its cuts. It needs an exclusive operation.
func (e *Env) Reclaimed(cuts author.Cuts) {
	e.reclaims++
	if len(cuts) > 0 {
		e.cuts, e.cutBy = cuts, e.reclaims
		e.walkers = e.findWalkers()
	}
}

// NextOrder numbers a change that succeeds now.
func (e *Env) NextOrder() author.Order { return author.Order(e.order.Add(1)) }

// LastOrder returns the number of the latest change.
func (e *Env) LastOrder() author.Order { return author.Order(e.order.Load()) }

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

// Removing marks the operation as an unlink, rmdir or rename.
func (o *Op) Removing() { o.intent.removes = true }

// Admit is Env.Admit for the operation.
func (o *Op) Admit() error { return o.env.Admit(o.Intent()) }
