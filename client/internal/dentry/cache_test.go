package dentry

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/wire"
)

const longNameBytes = 250

func newDirs(n int) []Dir {
	cache, dirs := &Cache{}, make([]Dir, n)
	for i := range dirs {
		dirs[i].Init(cache, &lock.Inode{})
	}
	return dirs
}

func longName(i int) string { return fmt.Sprintf("%0*d", longNameBytes, i) }

func learn(d *Dir, i int, ino wire.Ino) { d.Learn(Fact{Name: longName(i), Ino: ino, Fs: true}, 1) }

func TestNegativeEntriesAreBoundedOverAllDirectories(t *testing.T) {
	for _, n := range []int{6000, 60_000} {
		dirs, cached := newDirs(10), 0
		for i := range n {
			learn(&dirs[i%10], i, 0)
		}
		for i := range dirs {
			cached += len(dirs[i].names)
		}
		if want := maxNegativeBytes / (entryBytes + longNameBytes); cached != want {
			t.Errorf("%d of %d missing names are cached, want %d", cached, n, want)
		}
	}
}

func TestChurnLeavesNoEntries(t *testing.T) {
	dirs := newDirs(2)
	own, shared := &dirs[0], &dirs[1]
	own.LearnAll(nil)
	for i := range 1000 {
		learn(own, i, 7)
		learn(own, i, 0)
		learn(shared, i, 7)
		shared.LoseFs() // another host has unlinked it
	}
	if _, known := own.Lookup(longName(0), true, 1); !known || len(own.names) != 0 {
		t.Errorf("own churn: %d entries, absence known: %v", len(own.names), known)
	}
	if n := own.cache.positive.Len(); n > 100 || n != len(shared.names) {
		t.Errorf("another host's churn: %d entries, %d listed", len(shared.names), n)
	}
}

func TestEvictedNameIsNotTakenForMissing(t *testing.T) {
	d := &newDirs(1)[0]
	d.LearnAll(nil)
	for i := range maxPositiveBytes/(entryBytes+longNameBytes) + 1 {
		learn(d, i, 7)
	}
	if ino, known := d.Lookup(longName(0), true, 1); known {
		t.Errorf("the oldest name is known to lead to %v", ino)
	}
}
