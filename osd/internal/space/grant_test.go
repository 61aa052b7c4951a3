package space

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestReservationOutlivesOnlyTheFenceOfACrashedProcess(t *testing.T) {
	var rs reservations
	rs.add(wire.Instance{Nonce: 1}, reservation{bytes: 1, conn: 1, expires: wire.SpaceLeaseNs})
	rs.add(wire.Instance{Nonce: 2}, reservation{bytes: 10, conn: 2, expires: wire.SpaceLeaseNs})
	rs.disconnected(2, 0)
	const fencedAt = reconnectNs / 2
	for _, step := range []struct {
		now  int64
		want uint64
	}{{fencedAt, 10}, {fencedAt + successorNs - 1, 10}, {fencedAt + successorNs, 0}} {
		rs.expire(step.now, func(wire.Instance) bool { return true })
		if rs.bytes != step.want {
			t.Errorf("at %d ns, %d bytes are reserved, want %d", step.now, rs.bytes, step.want)
		}
	}
}
