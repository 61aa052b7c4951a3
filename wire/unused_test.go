package wire

import "testing"

func TestUnusedConsidersEveryTime(t *testing.T) {
	since, later, own := Time{Sec: 10}, Time{Sec: 11}, Time{Sec: 12}
	u := Unused{Since: since, OwnCtime: own}
	for attr, want := range map[Attr]bool{
		{Atime: since, Mtime: since, Ctime: since}: true,
		{Atime: later}: false, {Mtime: later}: false, {Ctime: later}: false,
		{Ctime: own}: true, {Ctime: own, Mtime: own}: false,
	} {
		if got := u.Holds(&attr); got != want {
			t.Errorf("%+v: got %v", attr, got)
		}
	}
}

func TestLevel1RankGetsNoConditionalPart(t *testing.T) {
	m := &Prepare{Inodes: []InodeChange{{Ino: FirstFreeIno, Lost: NameAt{Name: "f"}}}}
	if m.AtLevel1() != Message(m) {
		t.Error("an unconditional part was changed")
	}
	m.Inodes[0].Unused = &Unused{}
	if sent := m.AtLevel1().(*Prepare); sent.Inodes[0].Ino != 0 || m.Inodes[0].Ino == 0 {
		t.Errorf("sent %+v for %+v", sent, m)
	}
}
