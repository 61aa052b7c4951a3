package mon

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestNotesSayWhyAnOSDIsDown(t *testing.T) {
	g, osd := running(t), inst(wire.KindOSD, 2, 1)
	note := func(n wire.OSDNote) {
		n.ID = 2
		g.step(Message{From: 9, Tid: 9, Msg: &n})
	}
	g.s.Policy = nil
	g.l = NewLeader(Defaults(), g.now, g.s, false)
	note(wire.OSDNote{Instance: osd, Host: "node2"})
	if g.s.Notes != nil {
		t.Fatal("a note is stored before the upgrade is finalized")
	}
	g.command("mon", "finalize")
	note(wire.OSDNote{Instance: osd, Host: "node2", Device: "/dev/sdb"})
	note(wire.OSDNote{Reason: "a second process"})
	if g.s.noteOf(2).StartError != "" {
		t.Error("a failed start counts while the OSD runs")
	}
	note(wire.OSDNote{Instance: inst(wire.KindOSD, 2, 7), Reason: "of another instance"})
	note(wire.OSDNote{Instance: osd, Reason: "EIO"})
	note(wire.OSDNote{Instance: osd, Reason: "killed"})
	g.ended(osd)
	failed := wire.OSDNote{Reason: strings.Repeat("x", 1000)}
	note(failed)
	changes := len(g.log)
	note(failed)
	if len(g.log) != changes {
		t.Errorf("a repeated note is a change: %q", g.log[changes:])
	}
	restored, err := DecodeState(g.s.Encode())
	if err != nil {
		t.Fatal(err)
	}
	got := NewLeader(Defaults(), g.now, restored, false).showNotes().(map[wire.OSDID]OSDNote)
	if want := (OSDNote{ID: 2, Instance: osd, Host: "node2", Device: "/dev/sdb", Ended: "EIO", StartError: failed.Reason[:maxNoteBytes]}); got[2] != want {
		t.Errorf("the next leader shows %+v", got)
	}
	next, err := restored.Apply(&OSDBoot{OSDBoot: wire.OSDBoot{ID: 2, UUID: restored.OSD.OSDs[2].UUID, Instance: inst(wire.KindOSD, 2, 2)}})
	if n := next.noteOf(2); err != nil || n.Ended+n.StartError != "" {
		t.Errorf("after a boot the note is %+v: %v", n, err)
	}
}
