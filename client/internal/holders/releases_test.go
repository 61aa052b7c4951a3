package holders

import (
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
