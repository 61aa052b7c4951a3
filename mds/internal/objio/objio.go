// Package objio issues a rank's object operations and routes their answers.
package objio

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/wire"
)

// NotFound is the errno of an absent object.
const NotFound = 2

// Done receives the answer to an operation, in a later step.
type Done func(errno uint32, res []wire.ObjResult)

// Ignore is the Done of an operation whose failure does no harm.
func Ignore(uint32, []wire.ObjResult) {}

// Store is what components need of a Client.
type Store interface {
	Do(after journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done Done)
}

// Op is an operation for the shell to send.
type Op struct {
	Token   uint64
	Obj     wire.ObjectID
	Ops     []wire.ObjOp
	Barrier wire.Epoch

	Keep        *wire.Keep
	Snap, Other wire.SnapID
}

// Client tracks the unanswered operations. Its callers limit their number.
type Client struct {
	log     stamp.Journal
	Deliver func(Op)
	barrier wire.Epoch
	token   uint64
	pending map[uint64]Done
	held    stamp.Queue[Op]

	// Keep says what a change of an object must keep for snapshots. It may be nil.
	Keep func(name string) *wire.Keep
}

// New returns a client that passes operations to send.
func New(log stamp.Journal, barrier wire.Epoch, send func(Op)) *Client {
	return &Client{log: log, Deliver: send, barrier: barrier, pending: map[uint64]Done{}}
}

// Barrier is the OSDMap epoch that has every fence known to the rank (K1).
func (c *Client) Barrier() wire.Epoch { return c.barrier }

// RaiseBarrier makes later operations require epoch e.
func (c *Client) RaiseBarrier(e wire.Epoch) { c.barrier = max(c.barrier, e) }

// Do starts ops on obj. A mutation waits until the journal is durable up to after (ES3, WA). It
// also follows all earlier mutations, which keeps those of one object in order.
func (c *Client) Do(after journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done Done) {
	c.do(after, obj, ops, nil, done)
}

// WithKeep returns a Store that passes the Keep of each mutation through adjust.
func (c *Client) WithKeep(adjust func(*wire.Keep) *wire.Keep) Store { return adjusting{c, adjust} }

type adjusting struct {
	client *Client
	adjust func(*wire.Keep) *wire.Keep
}

func (a adjusting) Do(after journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done Done) {
	a.client.do(after, obj, ops, a.adjust, done)
}

func (c *Client) do(after journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, adjust func(*wire.Keep) *wire.Keep, done Done) {
	c.token++
	c.pending[c.token] = done
	op := Op{Token: c.token, Obj: obj, Ops: ops, Barrier: c.barrier}
	mutates := slices.ContainsFunc(ops, func(o wire.ObjOp) bool { return o.Kind.Mutates() })
	if mutates && c.Keep != nil {
		op.Keep = c.Keep(obj.Name)
	}
	if adjust != nil {
		op.Keep = adjust(op.Keep)
	}
	if !mutates || !c.held.Hold(op, after, c.log.Durable()) {
		c.Deliver(op)
	}
}

// ReadAt reads an object in a snapshot. See wire.OSDOp for other.
func (c *Client) ReadAt(snap, other wire.SnapID, obj wire.ObjectID, ops []wire.ObjOp, done Done) {
	c.token++
	c.pending[c.token] = done
	c.Deliver(Op{Token: c.token, Obj: obj, Ops: ops, Barrier: c.barrier, Snap: snap, Other: other})
}

// Unanswered returns a function that reports whether any of the present operations still is.
func (c *Client) Unanswered() func() bool {
	tokens := slices.Collect(maps.Keys(c.pending))
	return func() bool {
		for len(tokens) > 0 && c.pending[tokens[0]] == nil {
			tokens = tokens[1:]
		}
		return len(tokens) > 0
	}
}

// Waiting reports whether a mutation waits for the journal.
func (c *Client) Waiting() bool { return c.held.Len() > 0 }

// Release sends the mutations whose stamps have become durable.
func (c *Client) Release() { c.held.Release(c.log.Durable(), c.Deliver) }

// Answer completes an operation. It ignores duplicates and answers to an earlier incarnation.
func (c *Client) Answer(token uint64, errno uint32, res []wire.ObjResult) {
	if done, ok := c.pending[token]; ok {
		delete(c.pending, token)
		done(errno, res)
	}
}

// ReadKeys reads omap values into got. It repeats the request for those that did not fit an answer.
func ReadKeys(s Store, o wire.ObjectID, keys []string, got map[string][]byte, then func(errno uint32)) {
	s.Do(0, o, []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: keys}}, func(e uint32, res []wire.ObjResult) {
		if e != 0 || len(res) != 1 {
			then(e)
			return
		}
		for _, kv := range res[0].Pairs {
			got[kv.Key] = kv.Val
		}
		if n := len(res[0].Pairs); res[0].More && n > 0 {
			if i := slices.Index(keys, res[0].Pairs[n-1].Key); i >= 0 {
				ReadKeys(s, o, keys[i+1:], got, then)
				return
			}
		}
		then(0)
	})
}
