package checkstate

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

type cluster struct{ now Origin }

func (c *cluster) Origin() Origin                { return c.now }
func (c *cluster) Continues(earlier Origin) bool { return earlier.Epoch <= c.now.Epoch }

func atEpoch(e wire.Epoch) *cluster { return &cluster{Origin{Epoch: e}} }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string, c Cluster) *State {
	t.Helper()
	s, err := Open(dir, c)
	check(t, err)
	return s
}

func pageOf(first bool, key, val string) Page {
	return Page{First: first, Pairs: []wire.KV{{Key: key, Val: []byte(val)}}}
}

var v1, v2 = wire.Version{Interval: 1, N: 1}, wire.Version{Interval: 1, N: 2}

// contents describes the saved objects, and closes the state.
func contents(t *testing.T, s *State) (objects []string) {
	t.Helper()
	check(t, s.Objects(func(object string, version wire.Version, at Place) error {
		text := fmt.Sprint(object, "@", version.N)
		err := s.Pages(at, func(p Page) error {
			text += fmt.Sprintf(" %s=%s", p.Pairs[0].Key, p.Pairs[0].Val)
			return nil
		})
		objects = append(objects, text)
		return err
	}))
	check(t, s.Close())
	return objects
}

// A crash may cut the file anywhere, and a disk may change any byte.
func TestDamageCostsOnlyTheObjectsBehindIt(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, atEpoch(1))
	a, b := s.Copy("a"), s.Copy("b")
	check(t, errors.Join(a.Add(pageOf(true, "k", "1"), v1, false), b.Add(pageOf(true, "k", "2"), v2, true)))
	endOfB := int(s.log.end)
	check(t, a.Add(pageOf(false, "l", "3"), v1, true))
	all := []string{"b@2 k=2", "a@1 l=3 k=1"}
	if got := contents(t, s); !slices.Equal(got, all) {
		t.Fatalf("saved %q", got)
	}
	path := filepath.Join(dir, FileName)
	whole, err := os.ReadFile(path)
	check(t, err)
	for at := range whole {
		variants := [][]byte{whole[:at], slices.Concat(whole[:at], make([]byte, len(whole)-at))}
		if at >= len(magic) {
			variants = append(variants, slices.Concat(whole[:at], []byte{^whole[at]}, whole[at+1:]))
		}
		for _, damaged := range variants {
			check(t, os.WriteFile(path, damaged, 0o600))
			s := open(t, dir, atEpoch(1))
			check(t, s.Copy("c").Add(pageOf(true, "k", "4"), v1, true))
			want := []string{"c@1 k=4"}
			if at >= endOfB {
				want = slices.Insert(want, 0, all[0])
			}
			if got := contents(t, s); !slices.Equal(got, want) {
				t.Fatalf("damage at %d leaves %q, want %q", at, got, want)
			}
		}
	}
}

func TestOnlyAWholeReadableVersionIsSaved(t *testing.T) {
	s := open(t, t.TempDir(), atEpoch(1))
	changed := s.Copy("changed")
	check(t, errors.Join(changed.Add(pageOf(true, "k", "1"), v1, false), changed.Add(pageOf(false, "l", "1"), v2, true)))
	check(t, s.Copy("unfinished").Add(pageOf(true, "k", "1"), v1, false))
	check(t, s.Copy("unreadable").Add(pageOf(true, "k", ""), v1, true))
	check(t, s.Copy("without a version").Add(pageOf(true, "k", "1"), wire.Version{}, true))
	if got := contents(t, s); len(got) > 0 {
		t.Errorf("saved %q", got)
	}
}

// The cluster goes back to an epoch that lies within the interrupted run.
func TestAnotherHistoryEmptiesTheState(t *testing.T) {
	dir, c := t.TempDir(), atEpoch(1)
	s := open(t, dir, c)
	check(t, s.MarkSound(7))
	c.now.Epoch = 3
	check(t, errors.Join(s.Copy("a").Add(pageOf(true, "k", "1"), v1, true), s.Close()))
	if s = open(t, dir, atEpoch(4)); s.Discarded() || !s.WasSound(7) || s.WasSound(8) || len(contents(t, s)) != 1 {
		t.Error("a later epoch has changed the state")
	}
	if s = open(t, dir, atEpoch(2)); !s.Discarded() || s.WasSound(7) || len(contents(t, s)) != 0 {
		t.Error("the state has outlived its history")
	}
}

func TestOpenLeavesTheFilesOfOthersAlone(t *testing.T) {
	dir := t.TempDir()
	refused := func(c Cluster, why string) {
		t.Helper()
		before, err := os.ReadFile(filepath.Join(dir, FileName))
		check(t, err)
		if _, err := Open(dir, c); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("got %v, want %q", err, why)
		}
		if after, err := os.ReadFile(filepath.Join(dir, FileName)); err != nil || !slices.Equal(before, after) {
			t.Errorf("the file has changed: %v", err)
		}
	}
	s := open(t, dir, atEpoch(1))
	check(t, s.MarkSound(7))
	refused(atEpoch(1), "another fsck")
	check(t, s.Close())
	refused(&cluster{Origin{Cluster: wire.UUID{1}, Epoch: 1}}, "that of the cluster")
	check(t, os.WriteFile(filepath.Join(dir, FileName), []byte("capstan fsck state 2\n"), 0o600))
	refused(atEpoch(1), "no state of this release")
}
