package op

import (
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// walkTime is how long a system call may take from the lookup that has waited to its change.
const walkTime = int64(2 * time.Second)

// walkers are the threads that were resolving a path when a reclaim ended. To the client, an unlink(2) that
// has waited there is a new call.
type walkers struct {
	until  int64
	wentOn map[uint32]*atomic.Bool // by PID: it has made another change since
}

func (e *Env) findWalkers() walkers {
	w := walkers{until: e.Now() + walkTime, wentOn: map[uint32]*atomic.Bool{}}
	for _, waiter := range e.Waits.All() {
		if waiter.Why.Kind != ForReply {
			continue
		}
		if _, req := waiter.Why.Call.Sent(); req.Op == wire.OpLookup || req.Op == wire.OpGetattr {
			w.wentOn[waiter.PID] = new(atomic.Bool)
		}
	}
	return w
}

// continues reports whether a call is a removal that follows such a wait.
func (w walkers) continues(call Intent, now func() int64) bool {
	wentOn := w.wentOn[call.pid]
	if wentOn == nil {
		return false
	}
	if !call.removes || now() > w.until {
		wentOn.Store(true)
	}
	return !wentOn.Load()
}
