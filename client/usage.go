package client

import (
	"slices"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxUsageDirs is how many rows of a report may be for single directories. Beyond them, each
	// user gets one row for the common ancestor of the rest.
	maxUsageDirs = 16
	// maxUsageDepth bounds walks along parent hints, which may be old and form a cycle.
	maxUsageDepth = 64
)

// usageMeter counts I/O for `capstan top`, on the files of one rank and while that rank asks for it.
// Guarded by Client.mu.
type usageMeter struct {
	since, until int64
	rows         []wire.UsageRow
}

// onUsageAsk reports what was counted, and counts anew.
func (s *session) onUsageAsk(m *wire.UsageAsk) {
	now := s.c.now()
	if s.usage != nil && !m.First && s.state == sessOpen {
		s.countSleepers()
		if len(s.usage.rows) > 0 {
			s.send(0, &wire.UsageReport{Rows: s.usage.rows})
		}
	}
	s.usage = &usageMeter{since: now, until: now + int64(m.ForMs)*int64(time.Millisecond)}
}

// countSleepers counts the waits for caps that go on.
func (s *session) countSleepers() {
	c := s.c
	c.sleepers.mu.Lock()
	defer c.sleepers.mu.Unlock()
	for w := c.sleepers.head.next; w != &c.sleepers.head; w = w.next {
		if in := c.inodes[w.why.ino]; w.why.kind == waitCaps && in != nil && in.at == s {
			in.countWait(&w.k, c.now()-int64(time.Since(w.since)), false)
		}
	}
}

// countWait counts the time since began, or since the last report, as a wait for caps.
func (in *Inode) countWait(k *Caller, began int64, isNew bool) {
	if row := in.usageRow(k.UID, k.PID); row != nil {
		row.WaitNs += uint64(max(0, in.c.now()-max(began, in.at.usage.since)))
		if isNew {
			row.Waits++
		}
	}
}

func (in *Inode) countRead(k *Caller, n int) {
	if row := in.usageRow(k.UID, k.PID); row != nil {
		row.IOs++
		row.ReadBytes += uint64(n)
	}
}

// countWrite charges the file's owner with pages of a mapping, which the kernel writes for nobody.
func (in *Inode) countWrite(k *Caller, n int, fromMmap bool) {
	uid := k.UID
	if fromMmap {
		uid = in.attr.UID
	}
	if row := in.usageRow(uid, k.PID); row != nil {
		row.IOs++
		row.WriteBytes += uint64(n)
	}
}

// usageRow returns the row for a user's I/O on in, or nil if nobody watches.
func (in *Inode) usageRow(uid, pid uint32) *wire.UsageRow {
	m := in.at.usage
	if m == nil {
		return nil
	}
	if in.c.now() > m.until {
		in.at.usage = nil
		return nil
	}
	row := m.row(in, uid)
	if pid != 0 {
		row.PID = pid
	}
	return row
}

func (m *usageMeter) row(in *Inode, uid uint32) *wire.UsageRow {
	for i := range m.rows {
		switch row := &m.rows[i]; {
		case row.UID != uid:
		case row.Dir == in.parent:
			return row
		case i >= maxUsageDirs:
			return in.c.widen(row, in.parent)
		}
	}
	if len(m.rows) == wire.MaxUsageRows-1 { // the last row is for all further users
		m.rows = append(m.rows, wire.UsageRow{UID: wire.Nobody, Dir: in.parent, File: in.ino})
	}
	if len(m.rows) == wire.MaxUsageRows {
		return in.c.widen(&m.rows[len(m.rows)-1], in.parent)
	}
	m.rows = append(m.rows, wire.UsageRow{UID: uid, Dir: in.parent, File: in.ino})
	return &m.rows[len(m.rows)-1]
}

// widen moves the row up to the nearest directory that also holds dir.
func (c *Client) widen(row *wire.UsageRow, dir wire.Ino) *wire.UsageRow {
	if row.Dir == dir {
		return row
	}
	var a, b [maxUsageDepth]wire.Ino
	above, candidates := c.ancestors(a[:0], dir), c.ancestors(b[:0], row.Dir)
	row.Dir, row.Below = c.root.ino, true
	if i := slices.IndexFunc(candidates, func(ino wire.Ino) bool { return slices.Contains(above, ino) }); i >= 0 {
		row.Dir = candidates[i]
	}
	return row
}

// ancestors fills list, up to its capacity, with dir and the directories above it that are cached.
func (c *Client) ancestors(list []wire.Ino, dir wire.Ino) []wire.Ino {
	for in := c.inodes[dir]; in != nil && len(list) < cap(list); in = c.inodes[in.parent] {
		list = append(list, in.ino)
	}
	return list
}
