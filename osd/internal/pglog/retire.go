package pglog

import (
	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/wire"
)

// A client's results leave the dedup table when it says goodbye, when it is blocklisted, or when
// it has been silent for long.

// goodbyeObject is the object that a goodbye entry names. The entry does not change it.
const goodbyeObject = "goodbye"

// Goodbye returns the entry that retires a client which has the results of all its operations up
// to answered. It returns nil if the table has none of those, or has later ones.
func (l *Log) Goodbye(client wire.Instance, answered wire.Tid, interval uint64) *Entry {
	if c := l.dedup.clients[client]; c == nil || c.newest > answered || answered+1 == 0 {
		return nil
	}
	h := &wire.LogEntry{Version: wire.Version{Interval: interval, N: l.last.N + 1}, Prev: l.last,
		Object: goodbyeObject, Client: client, Tid: answered, Oldest: answered + 1}
	rec, err := wire.Append(nil, h)
	must.NoErr(err, "encode entry %v", h.Version)
	return &Entry{LogEntry: h, Rec: rec}
}

// isGoodbye recognizes such an entry. To an older release it is a failed operation.
func isGoodbye(h *wire.LogEntry) bool { return h.Oldest > h.Tid }

// Clients counts the clients in the dedup table.
func (l *Log) Clients() int { return len(l.dedup.clients) }

const (
	hourNs = 3600e9
	// silentHours is how long a client's results are kept. Only hours in which the log was trimmed
	// count, so an outage does not. A client that cannot reach a PG for so long while others
	// write to it has long been evicted.
	silentHours = 24
)

// expireSilent counts the hours, and drops silent clients in t.
func (l *Log) expireSilent(t *Txn) {
	if l.env.Now-l.hourAt < hourNs {
		return
	}
	l.hourAt = l.env.Now
	for _, c := range l.base.clients {
		c.silent++
	}
	keys := l.base.forget(func(i wire.Instance) bool { return l.base.clients[i].silent > silentHours })
	for _, k := range keys {
		t.Meta = append(t.Meta, wire.KV{Key: k})
	}
	if len(keys) > 0 {
		l.rebuildDedup()
	}
}
