package repair

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// `pg revive all osd.N` uses only copies that are complete and the newest.
func TestWhichLostPGsAnOSDCanRevive(t *testing.T) {
	v := func(n uint64) wire.Version { return wire.Version{Interval: 3, N: n} }
	for _, c := range []struct {
		what   string
		copies []PGCopy // the best first, as copies sorts them
		left   string   // a part of the reason; empty: it is revived
	}{
		{"the only copy", []PGCopy{{OSD: 2, Whole: true, last: v(7)}}, ""},
		{"another has the same", []PGCopy{{OSD: 1, Whole: true, last: v(7)}, {OSD: 2, Whole: true, last: v(7)}}, ""},
		{"another has an older one", []PGCopy{{OSD: 2, Whole: true, last: v(7)}, {OSD: 1, Whole: true, last: v(6)}}, ""},
		{"another has a newer one", []PGCopy{{OSD: 1, Whole: true, last: v(8)}, {OSD: 2, Whole: true, last: v(7)}}, "osd.1 has a better copy"},
		{"a part of a copy", []PGCopy{{OSD: 2, last: v(7)}}, "part of a copy"},
		{"a part that is newer than a whole one", []PGCopy{{OSD: 2, Whole: true, last: v(6)}, {OSD: 1, last: v(7)}}, ""},
		{"a last member's part", []PGCopy{{OSD: 2, Role: "primary", Objects: 3}, {OSD: 1}}, ""},
		{"two parts", []PGCopy{{OSD: 2, Role: "primary", Objects: 3}, {OSD: 1, Objects: 1}}, "osd.1 MAY BE NEWER"},
		{"a readmitted OSD has one", []PGCopy{{OSD: 2, Whole: true, last: v(7)}, {OSD: 1, Objects: 1}}, "osd.1 MAY BE NEWER"},
		{"nothing", []PGCopy{{OSD: 1, Whole: true, last: v(8)}}, "osd.1 has"},
		{"nobody has anything", nil, "give-up"},
	} {
		p := &PGCopies{PG: "1.2", Lost: true, Copies: c.copies}
		if got := p.skipReason(2); (got == "") != (c.left == "") || !strings.Contains(got, c.left) {
			t.Errorf("%s: %q", c.what, got)
		}
		if c.left == "" {
			if loss, err := p.loss(2); err != nil || !strings.Contains(loss, "pg 1.2 will go on with what osd.2 has") {
				t.Errorf("%s: %q, %v", c.what, loss, err)
			}
		}
	}
}

func TestGiveUpAllLeavesPGsThatMayHaveACopy(t *testing.T) {
	for want, c := range map[string]PGCopies{
		"":                         {Copies: []PGCopy{{OSD: 1}}},
		"osd.2 has 5 of its":       {Copies: []PGCopy{{OSD: 1}, {OSD: 2, Objects: 5}}},
		"osd.3 does not answer: x": {Silent: []string{"osd.3 does not answer: x"}},
	} {
		if got := c.keepReason(); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestReviveAllWaitsForAFormerMember(t *testing.T) {
	p := &PGCopies{Lost: true, Copies: []PGCopy{{OSD: 2, Whole: true}}, silentFormer: []wire.OSDID{1}}
	if got := p.skipReason(2); !strings.Contains(got, "newer copy on osd.1") {
		t.Errorf("got %q", got)
	}
	p.chosen = true
	if got := p.skipReason(2); got != "" {
		t.Errorf("after the operator's choice: %q", got)
	}
}
