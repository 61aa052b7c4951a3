package twophase

import (
	"bytes"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A standby of version 0.3.0 may take the rank over during an upgrade.
func TestAPreparedPartIsJournaledAsTheLastReleaseReadsIt(t *testing.T) {
	m := &wire.Prepare{ID: 1, Inodes: []wire.InodeChange{{Ino: wire.FirstFreeIno, Contents: &wire.Contents{Size: 5}}}}
	got := (&Part{Request: m}).record(record.Prepared).Part
	if want := wire.AppendFor(nil, m, wire.Level3); !bytes.Equal(got, want) {
		t.Errorf("the journal gets %x, want %x", got, want)
	}
	if m.Inodes[0].Contents == nil {
		t.Error("the request has lost its condition")
	}
}
