package pglog

import (
	"github.com/capstan-fs/capstan/internal/base/must"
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
	return l.goodbye(client, answered, interval)
}

// Blank returns an entry that changes nothing. Every release reads it as the goodbye of an unknown client.
func (l *Log) Blank(interval uint64) *Entry {
	return l.goodbye(wire.Instance{Kind: wire.KindOSD}, 0, interval)
}

func (l *Log) goodbye(client wire.Instance, answered wire.Tid, interval uint64) *Entry {
	h := &wire.LogEntry{Version: wire.Version{Interval: interval, N: l.last.N + 1}, Prev: l.last,
		Object: goodbyeObject, Client: client, Tid: answered, Oldest: answered + 1}
	rec, err := wire.Append(nil, h)
	must.NoErr(err, "encode entry %v", h.Version)
	return &Entry{LogEntry: h, Rec: rec}
}

// isGoodbye recognizes such an entry. To an older release it is a failed operation.
func isGoodbye(h *wire.LogEntry) bool { return h.Oldest > h.Tid }

// Clients counts the clients in the dedup table.
func (l *Log) Clients() int {
	if l.dedup.clients[expiryMark] != nil {
		return len(l.dedup.clients) - 1
	}
	return len(l.dedup.clients)
}

const (
	hourNs = 3600e9
	// silentHours is how long a client's results are kept. Only hours in which the log was trimmed
	// count, so an outage does not.
	silentHours = 24
)

// expiryMark is no client. Its place in the table holds, as the oldest tid, a Unix second before
// which all expired results were logged. So that date is stored, split and copied with the table.
var expiryMark wire.Instance

// expireSilent counts the hours, and drops silent clients in t.
func (l *Log) expireSilent(t *Txn) {
	if l.env.Now-l.hourAt < hourNs {
		return
	}
	l.hourAt = l.env.Now
	before := l.expiredBefore()
	keys := l.base.forget(func(i wire.Instance) bool {
		c := l.base.clients[i]
		if c.silent++; c.silent == 1 {
			c.silentSince = l.env.Unix / 1e9
		}
		if i == expiryMark || c.silent <= silentHours {
			return false
		}
		before = max(before, c.silentSince)
		return true
	})
	if len(keys) == 0 {
		return
	}
	for _, k := range keys {
		t.Meta = append(t.Meta, wire.KV{Key: k})
	}
	l.base.clients[expiryMark] = &clientResults{oldest: wire.Tid(before)}
	t.Meta = append(t.Meta, l.base.kv(expiryMark))
	l.rebuildDedup()
}

// expiredBefore is the date of expiryMark, or 0 if no result has expired.
func (l *Log) expiredBefore() int64 {
	if mark := l.base.clients[expiryMark]; mark != nil {
		return int64(mark.oldest)
	}
	return 0
}

// MayHaveExpired reports whether an operation that was submitted so many seconds ago may have been
// logged, and its result dropped since. It allows an hour for the clocks of other replicas.
func (l *Log) MayHaveExpired(ageSeconds uint32) bool {
	if ageSeconds < (silentHours-1)*3600 {
		return false
	}
	before := l.expiredBefore()
	return before != 0 && l.env.Unix/1e9-int64(ageSeconds) <= before+3600
}
