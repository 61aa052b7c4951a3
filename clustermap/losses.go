package clustermap

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Loss records that a PG was given up, or revived from an older copy. Objects that it lacks since
// then look like holes, so it is closed to mounts and ranks until a tool has marked them as lost.
// The record stays afterwards, because a repair may find further files (docs/internals/damage.md).
type Loss struct {
	_msgpack struct{}   `msgpack:",as_array"`
	PG       wire.PGID  `json:"pg"`
	PGNum    uint32     `json:"pg_num"` // of its pool at that time
	Epoch    wire.Epoch `json:"epoch"`  // in which it was given up
	Closed   bool       `json:"closed"`
}

// Covers reports whether a PG of the present map has objects of the lost one.
func (l Loss) Covers(pg wire.PGID) bool {
	return pg.Pool == l.PG.Pool && SplitFrom(pg.Num, l.PGNum) == l.PG.Num
}

// Closed reports whether only tools may use a PG.
func (m *OSDMap) Closed(pg wire.PGID) bool {
	return slices.ContainsFunc(m.Losses, func(l Loss) bool { return l.Closed && l.Covers(pg) })
}

// HadLoss reports whether a PG, or one that it was split from, has ever been given up.
func (m *OSDMap) HadLoss(pg wire.PGID) bool {
	return slices.ContainsFunc(m.Losses, func(l Loss) bool { return l.Covers(pg) })
}

// AddLoss closes a PG in a draft. It replaces an earlier record of the same objects.
func (m *OSDMap) AddLoss(pg wire.PGID) {
	loss := Loss{PG: pg, PGNum: m.Pools[pg.Pool].PGNum, Epoch: m.Epoch, Closed: true}
	others := slices.DeleteFunc(slices.Clone(m.Losses), func(l Loss) bool {
		return l.PG == pg && l.PGNum == loss.PGNum || m.PoolGone(l.PG.Pool)
	})
	m.Losses = append(others, loss)
}

func (m *OSDMap) checkLosses() error {
	if len(m.Losses) > maxPGs {
		return fmt.Errorf("osdmap %d: too many lost PGs", m.Epoch)
	}
	for _, l := range m.Losses {
		if l.PG.Num >= l.PGNum || l.PGNum > maxPGNum || l.Epoch > m.Epoch {
			return fmt.Errorf("osdmap %d: the loss of pg %v makes no sense", m.Epoch, l.PG)
		}
	}
	return nil
}
