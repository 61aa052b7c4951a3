package pglog

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func FuzzDedupRecord(f *testing.F) {
	client := wire.Instance{Kind: wire.KindClient, Nonce: 1}
	v := wire.Version{Interval: 3, N: 7}
	tab := newTable()
	tab.add(&wire.LogEntry{Version: v, Object: "o", After: v, Client: client, Tid: 4, Oldest: 2})
	f.Add(tab.kv(client).Val)
	f.Fuzz(func(t *testing.T, b []byte) {
		d, tab := new(wire.DedupClient), newTable()
		if wire.Unmarshal(b, d) != nil || tab.take(d) != nil {
			return
		}
		tab.find(d.Client, 3)
		if again := new(wire.DedupClient); wire.Unmarshal(tab.kv(d.Client).Val, again) != nil {
			t.Fatal("what was read cannot be read again")
		}
	})
}
