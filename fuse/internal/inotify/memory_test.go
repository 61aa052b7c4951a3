package inotify

import (
	"maps"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/changes"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

func TestASuccessorReportsWhatAGapHasHidden(t *testing.T) {
	file := func(name string, ino wire.Ino, size uint64, writing bool) changes.Entry {
		return changes.Entry{Name: name, Ino: ino, Attr: wire.Attr{Mode: syscall.S_IFREG, Size: size}, Writing: writing}
	}
	dir := changes.Entry{Ino: 1, Attr: wire.Attr{Mode: syscall.S_IFDIR}}
	var saved mountstate.Table[mountstate.WatchedName]
	newMemory(&saved).adopt(1, []changes.Entry{dir, file("same", 2, 0, false), file("gone", 3, 0, false),
		file("replaced", 4, 0, false), file("grown", 5, 0, false), file("closed", 6, 0, true)})
	now := []changes.Entry{dir, file("same", 2, 0, false), file("unfinished", 7, 0, true),
		file("replaced", 8, 0, false), file("grown", 5, 1, false), file("closed", 6, 0, false)}

	got := map[string]wire.ChangeKinds{}
	for _, c := range newMemory(&saved).missed(1, now, wire.Time{}) {
		got[c.Name] = c.Kinds
	}
	want := map[string]wire.ChangeKinds{"gone": wire.ChangeRemoved, "unfinished": wire.ChangeCreated | wire.ChangeWritten,
		"replaced": wire.ChangeMovedTo | contents, "grown": wire.ChangeAttrs | contents, "closed": wire.ChangeClosed}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
