package mon

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// reweight sets the share of its PGs that an OSD accepts. A share of 0 is like `osd out`, and is never refused.
func (l *Leader) reweight(args []string) (Change, error) {
	o, err := l.osd(args[0])
	if err != nil {
		return nil, err
	}
	share, err := strconv.ParseFloat(args[1], 64)
	if err != nil || math.IsNaN(share) || share < 0 || share > 1 {
		return nil, fmt.Errorf("a share is a number from 0 to 1, not %q", args[1])
	}
	before, after := l.state.OSD, l.state.OSD.Next()
	o.Reweight = uint32(share * crush.One)
	after.OSDs[o.ID] = o
	if n := countShortened(before, after, o.ID); n > 0 && share > 0 {
		return nil, fmt.Errorf("%d PGs would lose a replica, because no other OSD can take what osd.%d gives up: "+
			"add an OSD, or use `osd crush weight`", n, o.ID)
	}
	return &OSDPlace{ID: o.ID, In: o.In, Reweight: o.Reweight}, nil
}

// countShortened counts the PGs for which the second map finds fewer OSDs. It places only those of the
// changed OSD again, because the leader waits meanwhile.
func countShortened(before, after *clustermap.OSDMap, changed wire.OSDID) (n int) {
	for pg := range before.PGs {
		if was := before.Chosen(pg); slices.Contains(was, changed) && len(after.Chosen(pg)) < len(was) {
			n++
		}
	}
	return n
}
