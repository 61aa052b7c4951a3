package clustermap

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// MaxEras limits the eras that a map remembers.
const MaxEras = 128

// Leadership is one monitor's unbroken time as the leader.
type Leadership struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       uint64   // random; 0: unknown
	Began    int64    // in Unix seconds; only messages use it
}

// Era is the run of epochs that one leadership has made. Monitors that go back to an earlier state use
// the same epochs again, but under another leadership (docs/internals/replication.md, R14).
type Era struct {
	_msgpack struct{} `msgpack:",as_array"`
	First    wire.Epoch
	Leadership
}

// eraList is a struct so that a delta can tell an empty list from an unchanged one.
type eraList struct {
	_msgpack struct{} `msgpack:",as_array"`
	Eras     []Era
}

// MadeBy returns the leadership that has made an epoch. It is zero if the map does not know.
func (m *OSDMap) MadeBy(epoch wire.Epoch) Leadership {
	for _, era := range slices.Backward(m.Eras) {
		if era.First <= epoch && epoch <= m.Epoch {
			return era.Leadership
		}
	}
	return Leadership{}
}

// SetMaker records in a draft which leadership makes it.
func (m *OSDMap) SetMaker(l Leadership) {
	if l.ID != 0 && m.MadeBy(m.Epoch) != l {
		kept := m.Eras[max(len(m.Eras)+1-MaxEras, 0):]
		m.Eras = append(slices.Clone(kept), Era{First: m.Epoch, Leadership: l})
	}
}

// Contradicts reports whether the map knows that another leadership has made an epoch.
func (m *OSDMap) Contradicts(epoch wire.Epoch, leadership uint64) bool {
	known := m.MadeBy(epoch).ID
	return known != 0 && leadership != 0 && known != leadership
}

// Diverges reports whether two maps are known to be of different histories, whichever is ahead.
func (m *OSDMap) Diverges(other *OSDMap) bool {
	common := min(m.Epoch, other.Epoch)
	return m.Contradicts(common, other.MadeBy(common).ID)
}

// ForkFrom returns the first epoch that is known to differ between the histories of two maps.
func (m *OSDMap) ForkFrom(other *OSDMap) (first wire.Epoch, forked bool) {
	for _, era := range slices.Concat(m.Eras, other.Eras) {
		if m.Contradicts(era.First, other.MadeBy(era.First).ID) && (!forked || era.First < first) {
			first = era.First
			forked = true
		}
	}
	return first, forked
}

func (m *OSDMap) checkEras() error {
	if len(m.Eras) > MaxEras {
		return fmt.Errorf("osdmap %d: %d eras are too many", m.Epoch, len(m.Eras))
	}
	for i, era := range m.Eras {
		if era.First > m.Epoch || i > 0 && era.First <= m.Eras[i-1].First {
			return fmt.Errorf("osdmap %d: the era from epoch %d is out of order", m.Epoch, era.First)
		}
	}
	return nil
}
