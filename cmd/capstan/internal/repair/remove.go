package repair

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/wire"
)

// damageRounds is how many surveys in a row must show damage. The first may meet a repair in progress.
const damageRounds = 6

// hasLeft reports whether an OSD is stopped and in no PG. The monitors refuse to remove any other.
func hasLeft(m *clustermap.OSDMap, id wire.OSDID) bool {
	if o, known := m.OSDs[id]; !known || o.Up {
		return false
	}
	is := func(mb clustermap.Member) bool { return mb.ID == id }
	for _, cfg := range m.PGs {
		if slices.ContainsFunc(cfg.InSync, is) || slices.ContainsFunc(cfg.Learners, is) {
			return false
		}
	}
	return true
}

// checkNotAwaited fails if a stopped OSD may have writes that the running ones have forgotten.
func checkNotAwaited(m *clustermap.OSDMap, id wire.OSDID) error {
	if m.OSDs[id].RefusesMap {
		return fmt.Errorf("osd.%d has seen changes that the monitors lack: "+
			"see `capstan health`, or add --force to give up what only it has", id)
	}
	if awaiting := m.AwaitingPGs()[id]; awaiting > 0 {
		return fmt.Errorf("osd.%d may have the newest copy of %d PGs: start it, or add --force if its disk is dead", id, awaiting)
	}
	if why := health.WhyShardsAreAwaited(m); why != "" {
		return fmt.Errorf("%s: start that OSD first, or add --force if the disk of osd.%d is dead", why, id)
	}
	return nil
}

// WaitRemovable waits until the disk of a stopped OSD is of no more use. No record says which PGs it has
// had, so all new copies must have been read. It calls progress when the reason for waiting changes.
func WaitRemovable(ctx context.Context, e *connect.Env, id string, progress func(waitsFor string)) error {
	n, err := strconv.ParseInt(strings.TrimPrefix(id, "osd."), 10, 32) // as the monitors read it
	if err != nil {
		return fmt.Errorf("no OSD %q: `capstan osd tree` shows which there are", id)
	}
	for said, damagedRounds := "", 0; ; {
		admin := e.Admin(ctx, "")
		maps := admin.Maps()
		if maps.OSD == nil {
			return fmt.Errorf("read the OSD map: %w", maps.Err)
		}
		if !hasLeft(maps.OSD, wire.OSDID(n)) {
			return nil
		}
		if err := checkNotAwaited(maps.OSD, wire.OSDID(n)); err != nil {
			return err
		}
		var waitsFor string
		switch pgs, err := admin.ReadNewCopies(ctx, maps.OSD); {
		case err != nil:
			waitsFor = err.Error()
		case pgs.Unread > 0:
			waitsFor = fmt.Sprintf("%d PGs have new copies that are being read back; --force does not wait", pgs.Unread)
		case pgs.Damaged == 0:
			return nil
		case damagedRounds == damageRounds:
			return fmt.Errorf("%d PGs have data without a good copy, which osd.%s may have: start it, "+
				"or add --force if its disk is dead", pgs.Damaged, id)
		default:
			damagedRounds++
		}
		if waitsFor != "" && waitsFor != said {
			said = waitsFor
			progress(waitsFor)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("osd.%s is not removed: %w", id, ctx.Err())
		case <-time.After(500 * time.Millisecond):
		}
	}
}
