package sessions

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Times are the timeouts of 4.7, in nanoseconds.
type Times struct {
	Validity int64 // V: how long a renewal lasts
	Revoke   int64 // R: the deadline of a revoke
	Grace    int64 // G: how long a replaced rank may go on acknowledging renewals
}

// Kernel is how long a client's kernel may cache without asking the client.
func (t Times) Kernel() int64 { return t.Validity / 3 }

// Silence is the time after its last renewal by which a client and its kernel have forgotten all.
func (t Times) Silence() int64 { return withDrift(t.Validity + t.Kernel()) }

// Autoclose is how long a session outlives its last renewal.
func (t Times) Autoclose() int64 { return 20 * t.Validity }

// withDrift allows for clocks whose rates differ by 1 %.
func withDrift(d int64) int64 { return d + d/100 }

// Table is the sessions of a rank, and its output to them.
type Table struct {
	*output.Clients[*Session]
	Times Times

	byID   map[uint64]*Session
	order  []*Session
	fenced []*Session
}

// NewTable returns an empty table.
func NewTable(times Times, out *output.Clients[*Session]) *Table {
	return &Table{Clients: out, Times: times, byID: map[uint64]*Session{}}
}

// Get returns a session that is not dead, or nil.
func (t *Table) Get(id uint64) *Session { return t.byID[id] }

// All lists those sessions in the order of opening. The caller must not change the list.
func (t *Table) All() []*Session { return t.order }

// Len counts them.
func (t *Table) Len() int { return len(t.order) }

// Fenced lists the dead sessions whose kernels may still have something cached (K2).
func (t *Table) Fenced() []*Session { return t.fenced }

func (t *Table) SetFenced(list []*Session) { t.fenced = list }

// Find is like Get, but also finds fenced sessions.
func (t *Table) Find(id uint64) *Session {
	if s := t.byID[id]; s != nil {
		return s
	}
	for _, s := range t.fenced {
		if s.ID() == id {
			return s
		}
	}
	return nil
}

// Add adds a session without journaling it.
func (t *Table) Add(instance wire.Instance, host string, state State) *Session {
	s := &Session{Instance: instance, Host: host, state: state}
	t.byID[s.ID()], t.order = s, append(t.order, s)
	return s
}

// Remove marks a session dead.
func (t *Table) Remove(s *Session) {
	s.state = Dead
	if i := slices.Index(t.order, s); i >= 0 {
		t.order = slices.Delete(t.order, i, i+1)
		delete(t.byID, s.ID())
	}
}

// Records lists the sessions whose close has not been journaled, for the head of a segment.
func (t *Table) Records() (list []record.Session) {
	for _, s := range slices.Concat(t.order, t.fenced) {
		if s.state != Closing {
			list = append(list, s.Record())
		}
	}
	return list
}

// Replay applies the opens and closes of a journal entry.
func (t *Table) Replay(opened []record.Session, closed []uint64) {
	for _, v := range opened {
		if t.byID[v.Instance.Nonce] == nil {
			s := t.Add(v.Instance, v.Host, Reconnecting)
			s.Done.Acknowledge(v.Oldest)
			for _, d := range v.Done {
				s.Complete(d.Tid, d.Ino)
			}
		}
	}
	for _, id := range closed {
		if s := t.byID[id]; s != nil {
			t.Remove(s)
		}
	}
}
