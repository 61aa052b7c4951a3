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

// newLargeFixture has a directory that listings cache. The keys are the even numbers from 0000.
func newLargeFixture(t *testing.T) (_ fixture, keys []string) {
	f := newFixture(t)
	for i := range minCached + 20 {
		keys = append(keys, fmt.Sprintf("%04d", 2*i))
		f.must(os.WriteFile(f.path(keys[i]), nil, 0o644))
	}
	return f, keys
}

func (f fixture) pageAfter(marker string) (page Page) {
	f.Helper()
	f.must(f.as(owner, func(b *Bucket) (err error) {
		page, err = b.ListByMarker(Query{After: marker, Max: 10})
		return err
	}))
	return page
}

func TestMarkersContinueAListingAtAnyGateway(t *testing.T) {
	f, keys := newLargeFixture(t)
	gateways := []fixture{f, f.otherGateway()}
	const pages = 10
	marker := ""
	for i := range pages {
		marker = gateways[i%2].pageAfter(marker).Last
		f.write(fmt.Sprint("new", i), "", 0o644)
	}
	read := int(f.store.Counts().SortedNames + gateways[1].store.Counts().SortedNames)
	if marker != keys[10*pages-1] || read > 3*(len(keys)+pages) {
		t.Errorf("%d pages of %d keys end at %s, and have read %d names", pages, len(keys), marker, read)
	}

	// A listing is given up after two pages. The next begins elsewhere, and passes the same markers.
	f.pageAfter(f.pageAfter("").Last)
	f.write("0039", "", 0o644)
	marker = gateways[1].pageAfter(gateways[1].pageAfter("").Last).Last
	if first := f.pageAfter(marker).Objects[0].Key; first != "0039" {
		t.Errorf("a new listing has %s after %s", first, marker)
	}
	f.write("0101", "", 0o644)
	if first := f.pageAfter("0100").Objects[0].Key; first != "0101" {
		t.Errorf("a listing that begins with a marker has %s first", first)
	}
}

func TestOwnChangesNeedNoReadingAndHideNoOthers(t *testing.T) {
	f, keys := newLargeFixture(t)
	lists := func(want ...string) {
		t.Helper()
		if got := f.list(Query{Prefix: "x", Delimiter: "/", Max: 10}); !slices.Equal(got, want) {
			t.Errorf("listed %q, want %q", got, want)
		}
	}
	lists()
	f.must(f.put(owner, "x1", ""))
	lists("x1")
	f.must(f.put(owner, "x2/k", ""))
	f.must(f.delete(owner, "x1"))
	lists("x2/*")
	f.must(f.delete(owner, "x2/k"))
	lists()
	if read := int(f.store.Counts().SortedNames); read != len(keys) {
		t.Errorf("%d names were read, of %d", read, len(keys))
	}
	f.must(os.Rename(f.path(keys[0]), f.path("x3")))
	f.must(f.put(owner, "x4", ""))
	lists("x3", "x4")
	f.must(f.put(owner, "x4", "again"))
	f.must(os.Rename(f.path("x3"), f.path("x5")))
	lists("x4", "x5")
}
