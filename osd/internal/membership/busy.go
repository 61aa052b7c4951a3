package membership

import (
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// busyGraces times repl_grace pass before a PG proposes to drop a peer which serves only others.
const busyGraces = 4

// Progress records when each peer last acknowledged a new entry. All PGs of an OSD share one.
type Progress map[wire.OSDID]int64

// OnAck notes an acknowledgement before it is counted. Refuses says that the peer may be unable to
// take the next entry, however long the primary waits.
func (m *Manager) OnAck(q *acting.Peer, v wire.Version, refuses bool) {
	if q.Acked.Less(v) {
		m.progress[q.ID] = m.env.Now
		q.Refuses = false
	}
	q.Refuses = q.Refuses || refuses
}

// busy reports whether a peer that has been awaited since some time is working for other PGs. To
// drop it would only add its recovery to the load.
func (m *Manager) busy(q *acting.Peer, since int64) bool {
	e := m.env
	at, known := m.progress[q.ID]
	return known && !q.Refuses && e.Now-at <= e.GraceNs && e.Now-since <= busyGraces*e.GraceNs
}
