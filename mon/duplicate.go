package mon

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// rivalWait is how long a second store waits before it asks again for an id that is in use.
const rivalWait = second / 2

// rival is an OSD process that wants the id of an OSD that is up.
type rival struct {
	instance wire.Instance // of the OSD that is up
	since    int64
	askedAt  int64
}

// refuseDuplicate answers a boot that would displace a live OSD, and returns nil for any other.
// An OSD that has just died is still up in the map, so the newcomer waits until the holder of the
// id either reports again or is marked down.
func (l *Leader) refuseDuplicate(m *wire.OSDBoot) *wire.OSDBooted {
	holder, known := l.state.OSD.OSDs[m.ID]
	if !known || !holder.Up || holder.Instance == m.Instance && holder.UUID == m.UUID {
		return nil
	}
	life := l.life(m.ID)
	store, advice := "another store", "choose a free id (`capstan osd add` names one), or stop that OSD first to replace it"
	if holder.UUID == m.UUID {
		if life.conn == 0 || life.instance != holder.Instance || l.state.OSD.InstanceEnded(holder.Instance) {
			return nil // a restart
		}
		store, advice = "the same store", "this disk is a clone, and must not run beside its original"
	}
	if life.rival.instance != holder.Instance || l.now-life.rival.askedAt > l.set.OSDSilence {
		life.rival = rival{instance: holder.Instance, since: l.now}
	}
	life.rival.askedAt = l.now
	if life.conn != 0 && life.heardAt > life.rival.since+rivalWait {
		life.rival = rival{}
		return &wire.OSDBooted{Errno: EEXIST, Epoch: l.state.OSD.Epoch, Text: fmt.Sprintf(
			"osd.%d is already running at %s with %s: %s", m.ID, holder.Addr, store, advice)}
	}
	return &wire.OSDBooted{Errno: EAGAIN, WaitMs: uint32(rivalWait / 1e6), Epoch: l.state.OSD.Epoch,
		Text: fmt.Sprintf("osd.%d is up at %s with %s: checking whether it still runs", m.ID, holder.Addr, store)}
}
