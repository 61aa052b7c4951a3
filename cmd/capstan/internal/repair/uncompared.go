package repair

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// The log of a partial copy does not say how new its objects are, and a readmitted OSD has no log at all. So no
// command chooses among such copies.

const howToChoose = "choose an OSD that held the PG to the end, and whose disk has not come back from an image"

// noteSilence records an OSD that has not shown its copy, if it has held the PG or should hold it.
func (c *PGCopies) noteSilence(m *clustermap.OSDMap, osd wire.OSDID) {
	isFormer := func(f clustermap.Former) bool { return f.Member.ID == osd && !m.StoreGone(f.Member) }
	if slices.ContainsFunc(m.PGs[c.id].Former, isFormer) {
		c.silentFormer = append(c.silentFormer, osd)
	}
	if m.OSDs[osd].Readmitted() || slices.ContainsFunc(m.PGs[c.id].Former, isFormer) || slices.Contains(m.Wanted(c.id), osd) {
		c.missed = append(c.missed, osd)
	}
}

// rivalsOf lists the other OSDs whose copies have objects, and cannot be compared with the copy of osd.
func (c *PGCopies) rivalsOf(osd wire.OSDID) (rivals []wire.OSDID) {
	logless := func(x PGCopy) bool { return !x.Whole && x.last == wire.Version{} }
	ownIsLogless := slices.ContainsFunc(c.Copies, func(x PGCopy) bool { return x.OSD == osd && logless(x) })
	anyWhole := slices.ContainsFunc(c.Copies, func(x PGCopy) bool { return x.Whole })
	for _, x := range c.Copies {
		if x.OSD != osd && x.Objects > 0 && (!anyWhole || ownIsLogless || logless(x)) {
			rivals = append(rivals, x.OSD)
		}
	}
	return rivals
}

func incomparable(rivals []wire.OSDID) string {
	return fmt.Sprintf("the copies on %s MAY BE NEWER, and cannot be compared: %s", osdNames(rivals), howToChoose)
}

func osdNames(ids []wire.OSDID) string {
	var names []string
	for _, id := range ids {
		names = append(names, fmt.Sprintf("osd.%d", id))
	}
	return strings.Join(names, ", ")
}

// partSkipReason is skipReason for an OSD that has only a part of the PG, and no rivals.
func (c *PGCopies) partSkipReason(x PGCopy) string {
	switch {
	case c.Copies[0].Whole:
		return fmt.Sprintf("osd.%d has a part of a copy, and osd.%d has a whole one", x.OSD, c.Copies[0].OSD)
	case c.chosen:
		return ""
	case len(c.missed) > 0:
		return fmt.Sprintf("osd.%d has a part of a copy, and there may be a better one on %s: start that OSD, or pass --uncompared if its disk is dead",
			x.OSD, osdNames(c.missed))
	case x.Role != "primary": // a salvaged member may have the only copy
		return fmt.Sprintf("osd.%d has a part of a copy: `capstan pg revive %s osd.%[1]d` says what that means", x.OSD, c.PG)
	}
	return ""
}
