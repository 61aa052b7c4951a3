package mon

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// PGsReopen says that the objects of the PGs that were given up by an epoch are marked as lost.
type PGsReopen struct {
	_msgpack struct{} `msgpack:",as_array"`
	UpTo     wire.Epoch
}

func (c *PGsReopen) String() string {
	return fmt.Sprintf("reopen the PGs that were given up by epoch %d", c.UpTo)
}

func (c *PGsReopen) apply(e *edit) error {
	losses := slices.Clone(e.old.OSD.Losses)
	for i, l := range losses {
		losses[i].Closed = l.Closed && l.Epoch > c.UpTo
	}
	if !slices.Equal(losses, e.old.OSD.Losses) {
		e.osdMap().Losses = losses
	}
	return nil
}

func reopenPGs(_ *Leader, args []string) (Change, error) {
	epoch, err := strconv.ParseUint(args[0], 10, 63)
	if err != nil {
		return nil, fmt.Errorf("%q is not an epoch", args[0])
	}
	return &PGsReopen{UpTo: wire.Epoch(epoch)}, nil
}

// closePG records the loss of a PG. The leader has found all OSDs of the epoch checked new enough.
// A change of an earlier release has no such epoch, and leaves the PG open.
func (e *edit) closePG(pg wire.PGID, checked wire.Epoch) error {
	if checked == 0 {
		return nil
	}
	for _, id := range e.old.OSD.OSDIDs() { // once there is a loss, no older OSD can boot
		if len(e.old.OSD.Losses) == 0 && e.old.OSD.OSDs[id].BootEpoch > checked {
			return refuse(EAGAIN, "osd.%d has just started: try again", id)
		}
	}
	e.osdMap().AddLoss(pg)
	return nil
}

// checkVersionsForLoss refuses to give up a PG while an OSD would read lost data as zeros.
func (l *Leader) checkVersionsForLoss() error {
	if len(l.state.OSD.Losses) > 0 {
		return nil
	}
	older, silent := l.osdsBelow(wire.Level4)
	switch {
	case len(older) > 0:
		return refuse(EOPNOTSUPP, "upgrade %s first: before version 0.4.0, lost data reads as zeros", strings.Join(older, ", "))
	case len(silent) > 0:
		return versionsUnknown(silent)
	}
	return nil
}

// osdsBelow names the running OSDs of a lower level, and those that have not said theirs.
func (l *Leader) osdsBelow(level wire.Level) (older, silent []string) {
	for _, id := range l.state.OSD.OSDIDs() {
		switch o, life := l.state.OSD.OSDs[id], l.osds[id]; {
		case !o.Up:
		case life == nil || life.instance != o.Instance || life.level == 0:
			silent = append(silent, fmt.Sprintf("osd.%d", id))
		case life.level < level:
			older = append(older, fmt.Sprintf("osd.%d", id))
		}
	}
	return older, silent
}

// versionsUnknown refuses a command until the daemons have reported to this leader. The command line
// recognizes the end of the text, and asks again.
func versionsUnknown(daemons []string) error {
	return refuse(EAGAIN, "the version of %s is not known yet; try again", strings.Join(daemons, ", "))
}
