package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

const lastEntry = 30

func ok(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir, hclog.NewNullLogger(), func(err error) { t.Error(err) })
	ok(t, err)
	return s
}

type logAndValues interface {
	raft.LogStore
	raft.StableStore
}

func fill(t *testing.T, s logAndValues, snaps raft.SnapshotStore, snapshotsAt ...uint64) {
	t.Helper()
	var entries []*raft.Log
	for i := uint64(1); i <= lastEntry; i++ {
		entries = append(entries, &raft.Log{Index: i, Term: 7, Data: fmt.Appendf(nil, "entry %-70d", i), AppendedAt: time.Unix(int64(i), 5)})
	}
	ok(t, s.SetUint64([]byte(keyTerm), 7), s.StoreLogs(entries), s.SetUint64([]byte(keyVoteTerm), 7), s.Set([]byte(keyVote), []byte("b")))
	_, transport := raft.NewInmemTransport("a")
	for _, index := range snapshotsAt {
		sink, err := snaps.Create(1, index, 7, raft.Configuration{Servers: []raft.Server{{ID: "voter"}}}, 1, transport)
		ok(t, err)
		_, err = sink.Write([]byte("state"))
		ok(t, err, sink.Close())
	}
}

func filled(t *testing.T, snapshotsAt ...uint64) (dir string) {
	t.Helper()
	dir = t.TempDir()
	s := open(t, dir)
	fill(t, s, s.Snapshots, snapshotsAt...)
	ok(t, s.Close())
	return dir
}

func content(t *testing.T, s logAndValues) string {
	t.Helper()
	term, termErr := s.GetUint64([]byte(keyTerm))
	voteTerm, voteErr := s.GetUint64([]byte(keyVoteTerm))
	last, err := s.LastIndex()
	ok(t, termErr, voteErr, err)
	text := fmt.Appendln(nil, term, voteTerm)
	for i := uint64(1); i <= last; i++ {
		var l raft.Log
		ok(t, s.GetLog(i, &l))
		text = fmt.Appendln(text, l.Index, l.Term, l.Type, l.AppendedAt.UnixMicro(), string(l.Data))
	}
	return string(text)
}

// spoil flips a bit wherever a file has a text. Without one it removes the file.
func spoil(t *testing.T, dir, pattern, text string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	ok(t, err)
	if text == "" {
		ok(t, os.RemoveAll(paths[0]))
		return
	}
	b, err := os.ReadFile(paths[0])
	ok(t, err, os.WriteFile(paths[0], bytes.ReplaceAll(b, []byte(text), append([]byte{text[0] ^ 1}, text[1:]...)), 0o600))
}

func TestAFlippedBitIsFoundOrChangesNothing(t *testing.T) {
	dir := filled(t)
	s := open(t, dir)
	want := content(t, s)
	good, err := os.ReadFile(s.path)
	ok(t, err, s.Close())
	tree, err := readTree(s.path)
	ok(t, err)
	file, err := os.OpenFile(s.path, os.O_WRONLY, 0)
	ok(t, err)
	write := func(b []byte, at uint64) {
		_, err := file.WriteAt(b, int64(at))
		ok(t, err)
	}
	random := seeds.Rand(t)
	for page := range tree.pages {
		used := bytes.TrimRight(good[page*tree.pageBytes:][:tree.pageBytes], "\x00")
		for i := 0; i < len(used) && (page < 2 || tree.seen[page]); i += 1 + i/256 {
			at := page*tree.pageBytes + uint64(i)
			write([]byte{good[at] ^ 1<<random.IntN(8)}, at)
			if found, err := Check(dir); !errors.Is(err, ErrDamaged) && found.Flaw == nil {
				s := open(t, dir)
				if got := content(t, s); got != want {
					t.Fatalf("a flip at %d gives\n%s", at, got)
				}
				ok(t, s.Close())
			}
			write(good, 0)
		}
	}
	ok(t, file.Close())
}

func TestASoundStoreHasNoFindings(t *testing.T) {
	dir, random := filled(t, 1<<20), seeds.Rand(t)
	next := uint64(lastEntry + 1)
	for round := range 30 {
		s := open(t, dir)
		var entries []*raft.Log
		for range random.IntN(200) {
			entries = append(entries, &raft.Log{Index: next, Term: 7, Data: make([]byte, random.IntN(1<<random.IntN(15)))})
			next++
		}
		ok(t, s.StoreLogs(entries))
		switch cut := next - min(next, random.Uint64N(300)); round % 15 {
		case 3, 5, 13:
			ok(t, s.DeleteRange(cut, next))
		case 11:
			ok(t, s.DeleteRange(0, cut))
		case 14:
			ok(t, s.DeleteRange(0, next))
		}
		ok(t, s.Close())
		found, err := Check(dir)
		ok(t, err, found.Flaw)
	}
}

func TestOnlyDamageThatASnapshotSupersedesIsPassedOver(t *testing.T) {
	for _, c := range []struct {
		file, text string
		opens      bool
	}{
		{dbName, "entry 20 ", true},
		{"snapshots/7-10-*/state.bin", "state", true},
		{dbName, "entry 21 ", false},
		{dbName, "b" + sumMark, false},
		{dbName, "", false},
		{"snapshots/7-20-*/state.bin", "state", false},
		{"snapshots/7-20-*/meta.json", "voter", false},
		{"snapshots/7-20-*/meta.json", "", false},
		{"snapshots/7-20-*", "", false},
	} {
		dir := filled(t, 10, 20)
		s := open(t, dir)
		ok(t, s.DeleteRange(0, 15), s.Close())
		spoil(t, dir, c.file, c.text)
		if _, err := Check(dir); errors.Is(err, ErrDamaged) == c.opens {
			t.Fatalf("%+v: %v", c, err)
		} else if !c.opens {
			ok(t, SetAside(dir, err))
		}
		ok(t, open(t, dir).Close())
		found, checkErr := Check(dir)
		report, err := Report(dir)
		ok(t, checkErr, found.Flaw, err)
		if found.Empty == c.opens || !strings.Contains(report, "is damaged") {
			t.Errorf("%+v: then %+v, with the report %q", c, found, report)
		}
	}
}

func TestOlderReleasesShareTheStore(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	fill(t, s.BoltStore, s.Snapshots.(snapshots).FileSnapshotStore, 10)
	want := content(t, s.BoltStore)
	ok(t, s.Close())
	s = open(t, dir)
	ok(t, s.SetUint64([]byte(keyTerm), 7))
	if content(t, s) != want || content(t, s.BoltStore) != want {
		t.Error("the checksums have changed the content")
	}

	var reported []error
	s.onDamage = func(err error) { reported = append(reported, err) }
	spoil(t, dir, dbName, "entry 21 ")
	if err := s.GetLog(21, new(raft.Log)); !errors.Is(err, ErrDamaged) || len(reported) != 1 {
		t.Errorf("a damaged entry of the older release gives %v, and the reports %v", err, reported)
	}
	spoil(t, dir, "snapshots/*/meta.json", "voter")
	ok(t, s.Close())
	if _, err := Check(dir); !strings.Contains(fmt.Sprint(err), metaName) {
		t.Errorf("its damaged snapshot gives %v", err)
	}
}
