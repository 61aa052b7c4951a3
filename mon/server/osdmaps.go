package server

import (
	"cmp"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// maxReports is the number of long answers that are made at once, outside the daemon's lock.
const maxReports = 4

// encodings holds the encodings of the newest OSDMap, so that each is made once for all peers.
type encodings struct {
	of    *clustermap.OSDMap
	bytes map[encoding][]byte
}

// encoding is a delta from an epoch, or with epoch 0 the whole map.
type encoding struct {
	from  wire.Epoch
	level wire.Level
}

// osdBytes returns what a peer needs to get from its epoch to m; with mu held.
func (d *Daemon) osdBytes(have wire.Epoch, m *clustermap.OSDMap, level wire.Level) (base wire.Epoch, delta, full []byte) {
	if d.encoded.of != m {
		d.encoded = encodings{m, map[encoding][]byte{}}
	}
	made, key := d.encoded.bytes, encoding{have, level}
	if have != 0 && made[key] == nil {
		if changes, known := d.fsm.changes(have, m.Epoch); known {
			made[key] = m.EncodeChanges(changes, level)
		}
	}
	if have != 0 && made[key] != nil {
		return have, made[key], nil
	}
	key.from = 0
	if made[key] == nil {
		made[key] = m.EncodeFor(level)
	}
	return 0, nil, made[key]
}

// fsEncodings holds the encodings of the newest FSMap by level.
type fsEncodings struct {
	of    *clustermap.FSMap
	bytes [wire.CurrentLevel + 1][]byte
}

// fsBytes returns the encoding of m that all peers of a level share. The caller holds mu.
func (d *Daemon) fsBytes(m *clustermap.FSMap, level wire.Level) []byte {
	if d.encodedFS.of != m {
		d.encodedFS = fsEncodings{of: m}
	}
	if d.encodedFS.bytes[level] == nil {
		d.encodedFS.bytes[level] = m.EncodeFor(level)
	}
	return d.encodedFS.bytes[level]
}

// mayHaveMaps reports whether a peer gets newer OSDMaps than the one it is known to have. One of level
// 3 compares its map with the fence floor itself. An older one that may have missed its blocklist
// entry must keep its old epoch, by which the OSDs refuse it.
func (cn *conn) mayHaveMaps(m *clustermap.OSDMap) bool {
	has := cmp.Or(cn.osd, cn.firstOSD)
	return has == 0 || !m.MissedFence(has) || cn.c.Level() >= wire.Level3 || cn.c.Peer().Instance.Kind == wire.KindOSD
}

// report answers a command with a long answer on a goroutine of its own; with mu held. It returns
// false for other frames, and while maxReports are under way.
func (d *Daemon) report(leader *mon.Leader, c *msgr.Conn, f *msgr.Frame) bool {
	m, ok := f.Msg.(*wire.MonCommand)
	if !ok || d.reports == maxReports {
		return false
	}
	answer := leader.Report(m)
	if answer == nil {
		return false
	}
	d.reports++
	tid := f.Tid
	d.loop(func() {
		_ = c.SendNow(tid, answer()) // a peer whose connection broke asks again
		d.mu.Lock()
		defer d.mu.Unlock()
		d.reports--
	})
	return true
}
