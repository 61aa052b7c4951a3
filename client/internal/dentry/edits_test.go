package dentry

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/wire"
)

func rowsOf(names map[string]wire.Ino) []wire.DirEntry {
	rows := []wire.DirEntry{}
	for name, ino := range names {
		rows = append(rows, wire.DirEntry{Name: name, Ino: ino, Mode: syscall.S_IFREG, Cookie: wire.NameCookie(name)})
	}
	slices.SortFunc(rows, func(a, b wire.DirEntry) int { return cmp.Compare(a.Cookie, b.Cookie) })
	return rows
}

func listed(rows []wire.DirEntry) *Dir {
	d := &Dir{}
	d.Init(&Cache{}, &lock.Inode{})
	d.LearnAll(rows)
	return d
}

func change(d *Dir, name string, ino wire.Ino) {
	d.Changed(name)
	d.Learn(Fact{Name: name, Ino: ino, Fs: true}, 0)
}

func relist(d *Dir) []wire.DirEntry {
	types := map[wire.Ino]uint32{}
	for _, ino := range d.Edited() {
		types[ino] = syscall.S_IFREG
	}
	d.Relist(types)
	return d.Listing()
}

func TestAListingFollowsOwnChanges(t *testing.T) {
	random, names := rand.New(rand.NewPCG(1, 2)), map[string]wire.Ino{"first": 1}
	d := listed(rowsOf(names))
	for range 200 {
		for range random.IntN(maxEdits) {
			name, ino := fmt.Sprint(random.IntN(100)), wire.Ino(random.IntN(3))
			change(d, name, ino)
			names[name] = ino
			if ino == 0 {
				delete(names, name)
			}
		}
		same := func(a, b wire.DirEntry) bool {
			return a.Name == b.Name && a.Ino == b.Ino && a.Mode == b.Mode && a.Cookie == b.Cookie
		}
		if got, want := relist(d), rowsOf(names); !slices.EqualFunc(got, want, same) {
			t.Fatalf("the listing is %v, want %v", got, want)
		}
	}
}

func TestADoubtfulListingIsAskedFor(t *testing.T) {
	for why, event := range map[string]func(*Dir){
		"Fs was away": func(d *Dir) {
			d.LoseFs()
			d.GainFs()
		},
		"a name is in doubt": func(d *Dir) { d.Doubt("other") },
		"a name has another's cookie": func(d *Dir) {
			d.LearnAll([]wire.DirEntry{{Name: "other", Ino: 1, Cookie: wire.NameCookie("taken")}})
			change(d, "other", 0)
		},
		"there are too many": func(d *Dir) {
			for i := range maxEdits {
				change(d, fmt.Sprint(i), 3)
			}
		},
	} {
		d := listed(rowsOf(map[string]wire.Ino{"other": 1}))
		change(d, "new", 2)
		event(d)
		if rows := relist(d); rows != nil {
			t.Errorf("%s, but the listing is %v", why, rows)
		}
	}
}
