package mon

import (
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// snapshotFormat is the metadata format of the first MDS that keeps snapshots.
const snapshotFormat = 3

// AllowSnapshots precedes the first snapshot. From then on no older daemon may start, since it would
// overwrite what snapshots need.
type AllowSnapshots struct {
	_msgpack struct{} `msgpack:",as_array"`
	// The epochs of the maps whose daemons the leader has checked.
	OSDEpoch, FSEpoch wire.Epoch
}

func (*AllowSnapshots) String() string { return "allow snapshots" }

func (c *AllowSnapshots) apply(e *edit) error {
	switch {
	case e.old.FS.Snapshots:
	case c.OSDEpoch != e.old.OSD.Epoch || c.FSEpoch != e.old.FS.Epoch:
		return refuse(EAGAIN, "the maps have changed meanwhile; try again")
	default:
		e.fsMap().Snapshots = true
	}
	return nil
}

func (l *Leader) allowSnapshots([]string) (Change, error) {
	older, silent := l.osdsBelow(wire.Level3)
	for _, rank := range sortedKeys(l.state.FS.Ranks) {
		holder := l.state.FS.Ranks[rank].Daemon
		switch life := l.mdss.find(holder.Instance); {
		case holder.Instance.IsZero():
		case life == nil:
			silent = append(silent, "mds."+holder.Name)
		case life.format < snapshotFormat:
			older = append(older, "mds."+holder.Name)
		}
	}
	switch {
	case len(older) > 0:
		return nil, refuse(EOPNOTSUPP, "snapshots need version 0.3.0: upgrade %s", strings.Join(older, ", "))
	case !l.state.finalized():
		return nil, refuse(EOPNOTSUPP, "snapshots need version 0.3.0: upgrade every monitor, then run `capstan mon finalize`")
	case len(silent) > 0:
		return nil, versionsUnknown(silent)
	}
	return &AllowSnapshots{OSDEpoch: l.state.OSD.Epoch, FSEpoch: l.state.FS.Epoch}, nil
}

// leastFormat is the metadata format that the next holder of a rank must read.
func (l *Leader) leastFormat(r wire.Rank) uint32 {
	format := max(l.mdss.formats[r], l.mdss.oldestFormat(l.state.FS))
	if l.state.FS.Snapshots {
		return max(format, snapshotFormat)
	}
	return format
}
