package repair

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/wire"
)

// damageRounds is how many surveys in a row must show damage. The first may meet a repair in progress.
const damageRounds = 6

// hasLeft reports whether an OSD is stopped and in no PG. The monitors refuse to remove any other.
func hasLeft(m *clustermap.OSDMap, id string) bool {
	n, err := strconv.ParseInt(id, 10, 32)
	o, known := m.OSDs[wire.OSDID(n)]
	if err != nil || !known || o.Up {
		return false
	}
	is := func(mb clustermap.Member) bool { return mb.ID == wire.OSDID(n) }
	for _, cfg := range m.PGs {
		if slices.ContainsFunc(cfg.InSync, is) || slices.ContainsFunc(cfg.Learners, is) {
			return false
		}
	}
	return true
}

// checkNotAwaited fails if a stopped OSD may have writes that the running ones have forgotten.
func checkNotAwaited(m *clustermap.OSDMap, id string) error {
	awaiting := m.AwaitingPGs()
	for _, o := range m.OSDs {
		switch {
		case strconv.Itoa(int(o.ID)) != id:
		case o.RefusesMap:
			return fmt.Errorf("osd.%s has seen changes that the monitors lack: "+
				"see `capstan health`, or add --force to give up what only it has", id)
		case awaiting[o.ID] > 0:
			return fmt.Errorf("osd.%s may have the newest copy of %d PGs: start it, or add --force if its disk is dead", id, awaiting[o.ID])
		}
	}
	if why := health.WhyShardsAreAwaited(m); why != "" {
		return fmt.Errorf("%s: start that OSD first, or add --force if the disk of osd.%s is dead", why, id)
	}
	return nil
}

// WaitRemovable waits until the disk of a stopped OSD is of no more use. No record says which PGs it has
// had, so all new copies must have been read. It calls progress when the reason for waiting changes.
func WaitRemovable(ctx context.Context, e *connect.Env, id string, progress func(waitsFor string)) error {
	for said, damagedRounds := "", 0; ; {
		admin := e.Admin(ctx, "")
		maps := admin.Maps()
		if maps.OSD == nil {
			return fmt.Errorf("read the OSD map: %w", maps.Err)
		}
		if !hasLeft(maps.OSD, id) {
			return nil
		}
		if err := checkNotAwaited(maps.OSD, id); err != nil {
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
