package holders

import (
	"reflect"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/wire"
)

func TestEachReleaseNamesItsOwnProgram(t *testing.T) {
	f := new(Registry).NewFile()
	const programs = maxReleases + 2
	for id := range uint32(programs) { // all but the first wait
		f.Ask(wire.FileLock{Type: wire.LockWrite, Owner: uint64(id)}, Program{Locker: author.Author{UID: id}})
	}
	for id := range uint64(programs) {
		f.BeginRelease(Owner{ID: id}, author.Order(id+1))
	}
	all := f.Unconfirmed()
	if first, last := all[0], all[len(all)-1]; len(all) != maxReleases || first.By.UID != 0 || first.At != 1 ||
		last.By.UID != author.AnyUser || last.At != programs {
		t.Errorf("%d releases, from %+v to %+v", len(all), first, last)
	}
}

func TestAReleaseCoversAllRangesAndWhoeverEndsASharedLock(t *testing.T) {
	f, locker, daemon := new(Registry).NewFile(), author.Author{UID: 1, Session: 5}, author.Author{UID: 1, Thread: 7, Session: 7}
	for _, at := range []uint64{10, 20} {
		f.Ask(wire.FileLock{Type: wire.LockWrite, Owner: 1, Start: at, End: at}, Program{Ino: 7, Locker: locker, OFD: true})
	}
	f.NoteReleaser(Owner{ID: 1}, daemon)
	f.BeginRelease(Owner{ID: 1}, 3)
	both := wire.FileLock{Type: wire.LockWrite, Owner: 1, Start: 10, End: 20}
	want := []Release{{Lock: both, By: locker, At: 3}, {Lock: both, By: daemon, At: 3}}
	if got := f.Unconfirmed(); !reflect.DeepEqual(got, want) {
		t.Errorf("the releases are %+v, want %+v", got, want)
	}
}
