package snapsync

import (
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
)

const forth, back = "0000000a", "0000000b"

// historyOf makes a snapshot of each word, with ids from 1.
func historyOf(words string) (h history) {
	names := map[string]string{
		"round":    mirrorname.Name{Kind: mirrorname.Received, Pair: forth}.String(),
		"partial":  mirrorname.Name{Kind: mirrorname.Received, Pair: forth, Incomplete: true}.String(),
		"foreign":  mirrorname.Name{Kind: mirrorname.Received, Pair: "0000000c"}.String(),
		"sent":     mirrorname.Name{Kind: mirrorname.Sent, Pair: back}.String(),
		"promoted": mirrorname.Name{Kind: mirrorname.Promoted, Pair: forth}.String(),
		"saved":    mirrorname.Superseded,
		"base":     mirrorname.Superseded + baseSuffix,
		"undone":   mirrorname.Undone,
		"leftover": mirrorname.Interrupted,
	}
	for word := range strings.FieldsSeq(words) {
		h = append(h, Snapshot{ID: h.last().ID + 1, Name: names[word]})
	}
	return h
}

func TestWorkIsSavedForGoodOnceForEachSwitch(t *testing.T) {
	for _, c := range []struct {
		targets  string
		common   int
		switched bool
		want     string
	}{
		{"round", 0, false, mirrorname.Undone},
		{"sent", 0, true, mirrorname.Superseded},
		{"sent saved base", 0, true, mirrorname.Undone},
		{"sent saved", 0, true, mirrorname.Superseded},
		{"sent saved saved saved", 0, true, mirrorname.Undone},
		{"saved base sent", 2, true, mirrorname.Superseded},
		{"round saved base promoted", 0, true, mirrorname.Superseded},
	} {
		h := historyOf(c.targets)
		plan := planRollback(h, common{target: h[c.common], reversed: c.switched}, c.switched, false, treecopy.DecodePaths("./"))
		if plan.to.ID != h[c.common].ID || plan.saveAs != c.want || plan.saveIfUnchanged != (c.want == mirrorname.Superseded) {
			t.Errorf("%+v: got %+v", c, plan)
		}
	}
}

func TestWhichSnapshotsARoundDeletes(t *testing.T) {
	for targets, want := range map[string][]int{
		"round":                           nil,
		"round round round":               {1, 2},
		"round round partial partial":     {1, 3},
		"foreign saved base undone round": nil,
		"promoted sent round":             {2, 1},
	} {
		h := historyOf(targets)
		var got []int
		for _, s := range outdatedRounds(h, forth, back, 1) {
			got = append(got, int(s.ID))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%.40s: it deletes %v, want %v", targets, got, want)
		}
	}
}

func TestOnlyTheLeftoversOfInterruptedRoundsExpire(t *testing.T) {
	for _, c := range []struct {
		undone, leftovers int
		saveAs            string
		expired           int
		hasRoom           bool
	}{
		{maxUndone - 1, 0, mirrorname.Undone, 0, true},
		{maxUndone, 0, mirrorname.Undone, 0, false},
		{maxUndone, 0, mirrorname.Interrupted, 0, false},
		{maxUndone, 0, mirrorname.Superseded, 0, true},
		{maxUndone - 1, 1, mirrorname.Undone, 0, false},
		{maxUndone - 1, 1, mirrorname.Interrupted, 1, true},
		{1, maxUndone - 1, mirrorname.Undone, 1, true},
	} {
		h := historyOf(strings.Repeat("undone ", c.undone) + strings.Repeat("leftover ", c.leftovers))
		expired, hasRoom := expiredUndone(h, c.saveAs)
		if hasRoom != c.hasRoom || !slices.Equal(expired, h[c.undone:][:c.expired]) {
			t.Errorf("%+v: got %v, %v", c, expired, hasRoom)
		}
	}
}
