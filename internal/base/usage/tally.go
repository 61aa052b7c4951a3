package usage

import "github.com/capstan-fs/capstan/wire"

// tallyBits gives a Meter enough tallies for hundreds of clients.
const tallyBits = 13

// tally holds recent counts of one operation until they go into their row. With many clients,
// finding a row costs half a dozen cache misses, over 1 % of a request. Finding a tally costs one.
type tally struct {
	key        tallyKey
	row        *Row // nil: unused
	ops, waits uint32
	waitNs     uint64
}

type tallyKey struct {
	client uint64
	dir    wire.Ino
	uid    uint32
	op     wire.Op
	job    string
}

// AddOp charges one request. Key.Below must not be set.
func (m *Meter) AddOp(k Key, op wire.Op) { m.tally(k, op).ops++ }

// BeginWait charges the beginning of a request's wait for a lock.
func (m *Meter) BeginWait(k Key, op wire.Op) { m.tally(k, op).waits++ }

// AddWait charges time that a request has waited for a lock.
func (m *Meter) AddWait(k Key, op wire.Op, ns uint64) { m.tally(k, op).waitNs += ns }

func (m *Meter) tally(k Key, op wire.Op) *tally {
	const mix = 0x9e3779b97f4a7c15 // Fibonacci hashing
	key := tallyKey{k.Client, k.Dir, k.UID, op, k.Job}
	hash := (k.Client*mix+uint64(k.Dir))*mix + uint64(k.UID)<<8 + uint64(op)
	for i := max(0, len(k.Job)-4); i < len(k.Job); i++ { // jobs differ at the end
		hash = hash*mix + uint64(k.Job[i])
	}
	t := &m.tallies[hash*mix>>(64-tallyBits)]
	if t.key != key || t.row == nil {
		t.flush()
		t.key, t.row = key, m.row(k)
	}
	return t
}

func (t *tally) flush() {
	if t.row != nil {
		t.row.Add(Counts{Waits: uint64(t.waits), WaitNs: t.waitNs})
		t.row.addOps(t.key.op.String(), uint64(t.ops))
		*t = tally{}
	}
}

func (r *Row) addOps(op string, n uint64) {
	if n == 0 {
		return
	}
	r.Ops += n
	for i := range r.ByOp {
		if r.ByOp[i].Op == op {
			r.ByOp[i].N += n
			return
		}
	}
	r.ByOp = append(r.ByOp, OpCount{op, n})
}
