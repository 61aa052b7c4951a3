package osdsim

import (
	"encoding/json"
	"fmt"

	"github.com/capstan-fs/capstan/osd"
)

// trace writes one line to Options.Trace.
func (n *node) trace(what string, v any) {
	b, err := json.Marshal(v)
	if err == nil {
		_, err = fmt.Fprintf(n.w.opt.Trace, "%d osd.%d %s %s\n", n.w.now, n.id, what, b)
	}
	if err != nil {
		n.w.fail("trace: %v", err)
	}
}

// traceStep writes all effects of a step, and after a tick what the OSD shows to operators.
func (n *node) traceStep(ev *osd.Event, e *osd.Effects) {
	if n.w.opt.Trace == nil {
		return
	}
	for _, s := range e.Sends {
		n.trace(s.Msg.WireType().String(), s)
	}
	for _, r := range e.Replies {
		n.trace("reply", r)
	}
	for _, f := range e.Fetches {
		n.trace("fetch", f)
	}
	if len(e.Proposals)+len(e.Failures)+len(e.Slow)+len(e.Free) > 0 || e.WantEpoch > 0 {
		n.trace("effects", []any{e.Proposals, e.Failures, e.Slow, e.Free, e.WantEpoch})
	}
	if ev.Kind == osd.EvTick {
		n.trace("state", []any{n.core.Query(ev.Now), n.core.Ops(ev.Now, 100), n.core.Stats()})
	}
}

// tracedStore writes each transaction to the trace.
type tracedStore struct {
	osd.Store
	n *node
}

func (s tracedStore) Submit(t *osd.Txn, done func(error)) {
	s.n.trace("txn", t)
	s.Store.Submit(t, done)
}

// coreStore is the store that the node's core uses.
func (n *node) coreStore() osd.Store {
	var s osd.Store = n.store
	if n.w.opt.Code {
		s = watchedStore{s, n}
	}
	if n.w.opt.Trace == nil {
		return s
	}
	return tracedStore{s, n}
}
