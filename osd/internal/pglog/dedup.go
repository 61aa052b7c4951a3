package pglog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// DedupPrefix begins the names of the stored dedup table.
const DedupPrefix = "d/"

// table is the dedup table (I5): the result of each operation that a client may still resend. It
// is a function of the log. The store holds the table as of the log's tail, and each later entry
// changes it in the same way on every replica.
type table struct {
	clients map[wire.Instance]*clientResults
}

type clientResults struct {
	oldest wire.Tid // the client has the results of all lower tids
	newest wire.Tid
	recs   []*wire.LogEntry

	silent      int   // hours; see expireSilent
	silentSince int64 // the Unix second at which the first was counted
}

func newTable() *table { return &table{clients: map[wire.Instance]*clientResults{}} }

func (t *table) add(h *wire.LogEntry) {
	if isGoodbye(h) {
		delete(t.clients, h.Client)
		return
	}
	c := t.clients[h.Client]
	if c == nil {
		c = &clientResults{}
		t.clients[h.Client] = c
	}
	if h.Oldest > c.oldest {
		c.oldest = h.Oldest
		c.recs = slices.DeleteFunc(c.recs, func(r *wire.LogEntry) bool { return r.Tid < h.Oldest })
	}
	c.recs = append(c.recs, h)
	c.newest, c.silent = max(c.newest, h.Tid), 0
}

// find returns the record of (i, tid). If retired, the client already has the result.
func (t *table) find(i wire.Instance, tid wire.Tid) (h *wire.LogEntry, retired bool) {
	c := t.clients[i]
	if c == nil || tid > c.newest {
		return nil, false
	}
	if tid < c.oldest {
		return nil, true
	}
	for k := len(c.recs) - 1; k >= 0; k-- {
		if c.recs[k].Tid == tid {
			return c.recs[k], false
		}
	}
	return nil, false
}

func (t *table) clone() *table {
	n := newTable()
	for i, c := range t.clients {
		n.clients[i] = &clientResults{c.oldest, c.newest, slices.Clone(c.recs), c.silent, c.silentSince}
	}
	return n
}

// forget drops instances and returns their Meta keys, sorted.
func (t *table) forget(blocked func(wire.Instance) bool) (keys []string) {
	for i := range t.clients {
		if blocked(i) {
			delete(t.clients, i)
			keys = append(keys, dedupKey(i))
		}
	}
	slices.Sort(keys)
	return keys
}

func dedupKey(i wire.Instance) string {
	return fmt.Sprintf("%s%d.%d.%x", DedupPrefix, i.Kind, i.Num, i.Nonce)
}

func (t *table) client(i wire.Instance) wire.DedupClient {
	c := t.clients[i]
	d := wire.DedupClient{Client: i, Oldest: c.oldest}
	for _, r := range c.recs {
		b, err := wire.Append(nil, r)
		must.NoErr(err, "encode dedup record %v", r.Version)
		d.Recs = append(d.Recs, b)
	}
	return d
}

// kv is the stored value of a client, or its removal.
func (t *table) kv(i wire.Instance) wire.KV {
	if t.clients[i] == nil {
		return wire.KV{Key: dedupKey(i)}
	}
	d := t.client(i)
	b, err := wire.Append(nil, &d)
	must.NoErr(err, "encode dedup of %v", i)
	return wire.KV{Key: dedupKey(i), Val: b}
}

// export lists all clients in a fixed order.
func (t *table) export() []wire.DedupClient {
	is := slices.SortedFunc(maps.Keys(t.clients), func(a, b wire.Instance) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Num, b.Num), cmp.Compare(a.Nonce, b.Nonce))
	})
	out := make([]wire.DedupClient, 0, len(is))
	for _, i := range is {
		out = append(out, t.client(i))
	}
	return out
}

// take adds an exported client. It fails on records that do not decode.
func (t *table) take(d *wire.DedupClient) error {
	c := &clientResults{oldest: d.Oldest}
	for _, b := range d.Recs {
		h := new(wire.LogEntry)
		if err := wire.Unmarshal(b, h); err != nil {
			return fmt.Errorf("osd: dedup record of %v: %w", d.Client, err)
		}
		c.recs = append(c.recs, h)
		c.newest = max(c.newest, h.Tid)
	}
	if c.oldest > 0 {
		c.newest = max(c.newest, c.oldest-1)
	}
	t.clients[d.Client] = c
	return nil
}

func loadTable(kvs []wire.KV) (*table, error) {
	t := newTable()
	for _, kv := range kvs {
		must.Holdf(strings.HasPrefix(kv.Key, DedupPrefix), "meta key %q", kv.Key)
		d := new(wire.DedupClient)
		if err := wire.Unmarshal(kv.Val, d); err != nil {
			return nil, fmt.Errorf("dedup table %q: %w", kv.Key, err)
		}
		if err := t.take(d); err != nil {
			return nil, fmt.Errorf("dedup table %q: %w", kv.Key, err)
		}
	}
	return t, nil
}

// Result returns the entry of a client's operation, if it was logged. If retired, the client has
// confirmed that it has the result, and the entry is forgotten.
func (l *Log) Result(client wire.Instance, tid wire.Tid) (h *wire.LogEntry, retired bool) {
	return l.dedup.find(client, tid)
}

// CommittedDedup exports the dedup table as of Committed.
func (l *Log) CommittedDedup() []wire.DedupClient { return l.tableAt(l.committed).export() }

func (l *Log) tableAt(v wire.Version) *table {
	t := l.base.clone()
	for _, e := range l.UpTo(v) {
		t.add(e.LogEntry)
	}
	return t
}

func (l *Log) rebuildDedup() { l.dedup = l.tableAt(l.last) }

// ForgetBlocklisted drops the records of blocklisted clients. The stored ones are removed by the
// first call with mayWrite.
func (l *Log) ForgetBlocklisted(mayWrite bool) {
	l.dedup.forget(l.env.Map.IsBlocklisted)
	for _, k := range l.base.forget(l.env.Map.IsBlocklisted) {
		l.staleKeys = append(l.staleKeys, wire.KV{Key: k})
	}
	if len(l.staleKeys) > 0 && mayWrite {
		l.SubmitMeta(l.staleKeys...)
		l.staleKeys = nil
	}
}
