package keyring

import (
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func clientKey(name, path string) *Key {
	return &Key{Identity: wire.Identity{Name: name, Role: wire.RoleClient, Path: path}, Public: []byte(name)}
}

func ringOf(keys int) *Ring {
	rec := &Record{Epoch: uint64(keys)}
	for n := range keys {
		k := clientKey(fmt.Sprint("key", n), "")
		k.Identity.Key = wire.KeyID(n + 1)
		rec.Keys = append(rec.Keys, *k)
	}
	return rec.Ring()
}

func mustApply(t *testing.T, r *Ring, edits ...Edit) *Ring {
	t.Helper()
	for _, e := range edits {
		var err error
		if r, err = r.Apply(&e); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func names(keys []Key) (list []string) {
	for _, k := range keys {
		list = append(list, k.Identity.Name)
	}
	return list
}

// bytesOfAChange counts what the monitor and a daemon allocate while one key comes and another goes.
func bytesOfAChange(t *testing.T, keys int) uint64 {
	old := ringOf(keys)
	daemon := RosterOf(old.Roster(false).Map())
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	ring := mustApply(t, old, Edit{AddKey: clientKey("new", ""), Many: true}, Edit{Revoke: "key7"})
	daemon, err := daemon.After(ring.Roster(false).ChangeSince(old.Roster(false)))
	runtime.ReadMemStats(&after)
	if err != nil || !reflect.DeepEqual(daemon.Map(), ring.Roster(false).Map()) || daemon.Lists(8) || daemon.Len() != keys {
		t.Fatalf("the daemon does not have the monitor's keys: %v", err)
	}
	if _, found := old.ByName("key7"); !found {
		t.Error("an edit has changed the older ring")
	}
	return after.TotalAlloc - before.TotalAlloc
}

func TestAChangeOfOneKeyCopiesNoList(t *testing.T) {
	if few, many := bytesOfAChange(t, 500), bytesOfAChange(t, 50_000); many > 3*few {
		t.Errorf("a change allocates %d bytes with 500 keys, and %d with 50 000", few, many)
	}
}

func TestSearchesStopAtTheirBounds(t *testing.T) {
	r := mustApply(t, &Ring{}, Edit{AddKey: clientKey("b2", "/v/a/x")}, Edit{AddKey: clientKey("b1", "/v/a-b")},
		Edit{AddKey: clientKey("c", "/v/a")}, Edit{AddKey: clientKey("b", "/v/ab")}, Edit{AddKey: clientKey("a", "")})
	if got := names(r.Below("/v/a")); !slices.Equal(got, []string{"c", "b2"}) {
		t.Errorf("the keys below /v/a are %v", got)
	}
	for after, want := range map[string][]string{"": {"b", "b1", "b2"}, "b": {"b1", "b2"}, "b2": nil} {
		if got := names(slices.Collect(r.Named("b", after))); !slices.Equal(got, want) {
			t.Errorf("after %q come %v, want %v", after, got, want)
		}
	}
}

func TestARecordKeepsThePendingKeys(t *testing.T) {
	r := mustApply(t, ringOf(3), Edit{Begin: &NextCA{Generation: 9}}, Edit{Renewed: 2})
	rec := r.Record()
	if !slices.Equal(rec.Next.Pending, []wire.KeyID{1, 3}) || !reflect.DeepEqual(rec.Ring().Record(), rec) {
		t.Errorf("the record has %+v, and becomes %+v", rec.Next, rec.Ring().Record().Next)
	}
}
