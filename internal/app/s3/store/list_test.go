package store

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

// modelList is S3's rule, on sorted keys.
func modelList(keys []string, q Query) (rows []string) {
	for _, key := range keys {
		rest, matches := strings.CutPrefix(key, q.Prefix)
		row, suffix := key, ""
		if i := strings.Index(rest, q.Delimiter); q.Delimiter != "" && i >= 0 {
			row, suffix = q.Prefix+rest[:i]+q.Delimiter, "*"
		}
		if matches && row > q.After {
			rows = append(rows, row+suffix)
		}
	}
	return slices.Compact(rows)
}

func TestListingsFollowS3(t *testing.T) {
	f := newFixture(t)
	rng := rand.New(rand.NewPCG(1, 2))
	word := func(most int) (text string) { // its letters sort on both sides of the slash
		for range rng.IntN(most + 1) {
			text += []string{"a", "a", "-", "0", "é", "/", "/"}[rng.IntN(7)]
		}
		return text
	}
	var keys []string
	for len(keys) < 60 {
		if key := word(6); f.put(owner, key, "") == nil && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	f.begin(owner, "a-hidden")
	for i := range 1500 {
		f.store.dirs.windowLimit = []int{windowBytes, 2 * nameOverhead}[i%2]
		q := Query{Prefix: word(3), Delimiter: []string{"", "/", "/", "-", "/a", "a/"}[rng.IntN(6)], After: word(i % 3 * 2), Max: 1 + rng.IntN(12)}
		if got, want := f.list(q), modelList(keys, q); !slices.Equal(got, want) {
			t.Fatalf("%+v:\n got %q\nwant %q\n all %q", q, got, want, keys)
		}
	}
}

func TestAPageCostsItsOwnEntries(t *testing.T) {
	f := newFixture(t)
	const entries = 2 * minCached
	for i := range entries {
		f.must(os.WriteFile(f.path(fmt.Sprintf("%04d", i)), nil, 0o644))
	}
	q := Query{Max: 100}
	for listed := 0; listed < entries; {
		page, err := f.page(owner, q)
		f.must(err)
		if page.Objects[0].Key != fmt.Sprintf("%04d", listed) {
			t.Fatalf("after %d keys comes %s", listed, page.Objects[0].Key)
		}
		f.must(f.delete(owner, page.Objects[0].Key))
		listed += len(page.Objects)
		q.After, q.Began = page.Last, page.Began
	}
	if read := f.store.Counts().SortedNames; read != entries {
		t.Errorf("the pages of a changing directory of %d entries have read %d", entries, read)
	}

	for _, add := range []func(string){func(key string) { f.write(key, "", 0o644) }, func(key string) { f.must(f.put(owner, key, "")) }} {
		f.list(Query{Max: 1000})
		f.must(os.Remove(f.path(f.list(Query{Max: 1000})[0])))
		key := "new" + newID()
		add(key)
		if !slices.Contains(f.list(Query{Max: 1000}), key) {
			t.Errorf("a new listing lacks %s", key)
		}
	}
	before := f.store.Counts().SortedNames
	f.list(Query{Prefix: "01", Max: 10})
	if read := f.store.Counts().SortedNames - before; read != 0 {
		t.Errorf("another listing of the same directory has read %d entries", read)
	}
}
