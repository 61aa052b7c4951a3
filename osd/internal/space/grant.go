package space

import "github.com/capstan-fs/capstan/wire"

// A client accepts a write only against space that every member of the object's PG has granted.
// Grants live in memory. Each request states all that the client holds, so it also restores the
// reservation after a restart of the OSD.
//
// Grants ahead of need add up to half of the free space at most, because a spent grant counts
// twice, as used and as reserved, until it is renewed. The last grantTail bytes are granted one
// write at a time, so that idle clients hold nothing when the OSD becomes full.
const (
	grantTail = 8 << 20
	// grantGap is left below the full ratio, so that writes are refused before creates are.
	grantGap = 64 << 10
	// reconnectNs is how long a reservation outlives its connection.
	reconnectNs = 2e9
	// successorNs is how long it outlives the fence of a crashed mount process, whose successor stores its buffers.
	successorNs = 5e9
	// A grant is renewed before the free space can be filled at fillBytesPerNs.
	fillBytesPerNs         = 2
	minRenewNs, maxRenewNs = 50e6, 5e9
)

type reservation struct {
	bytes   uint64
	conn    uint64
	expires int64

	disconnected bool
	inherited    bool // the client was fenced after that
}

// reservations holds at most one entry for each connected client.
type reservations struct {
	byClient map[wire.Instance]reservation
	bytes    uint64
}

func (rs *reservations) remove(client wire.Instance) {
	rs.bytes -= rs.byClient[client].bytes
	delete(rs.byClient, client)
}

func (rs *reservations) add(client wire.Instance, r reservation) {
	if r.bytes == 0 {
		return
	}
	if rs.byClient == nil {
		rs.byClient = map[wire.Instance]reservation{}
	}
	rs.byClient[client] = r
	rs.bytes += r.bytes
}

func (rs *reservations) disconnected(conn uint64, now int64) {
	for client, r := range rs.byClient {
		if r.conn == conn {
			r.expires = min(r.expires, now+reconnectNs)
			r.disconnected = true
			rs.byClient[client] = r
		}
	}
}

func (rs *reservations) expire(now int64, fenced func(wire.Instance) bool) {
	for client, r := range rs.byClient {
		switch isFenced := !r.inherited && fenced(client); {
		case isFenced && r.disconnected:
			r.expires, r.inherited = now+successorNs, true
			rs.byClient[client] = r
		case isFenced || now >= r.expires:
			rs.remove(client)
		}
	}
}

// share is what one more client may reserve of free bytes ahead of need.
func (rs *reservations) share(free uint64) uint64 {
	pool := excess(free, grantTail) / 2
	return min(excess(pool, rs.bytes), pool/uint64(len(rs.byClient)+2))
}

// Reserve replaces the reservation of a client and returns its grant.
func (t *Tracker) Reserve(conn uint64, client wire.Instance, m *wire.SpaceRequest) *wire.SpaceGrant {
	rs := &t.reserved
	before := rs.byClient[client].bytes
	rs.remove(client)
	total, used := t.Refresh()
	if total == 0 { // a store without a size
		return &wire.SpaceGrant{Bytes: max(m.Want, m.Held+m.Need), RenewNs: maxRenewNs}
	}
	free := excess(total/100*fullPct, used)
	if t.env.Map.Full {
		free = 0
	}
	fits := func(free uint64) bool { return m.Need+grantGap <= free }
	g := &wire.SpaceGrant{
		Bytes:   min(m.Want, rs.share(free)),
		Full:    !fits(free),
		RenewNs: min(max(int64(free/fillBytesPerNs), minRenewNs), maxRenewNs),
	}
	if m.Held == 0 && fits(excess(free, rs.bytes)) {
		g.Bytes = max(g.Bytes, m.Need)
	}
	held := min(m.Held+m.Credit, max(total, before))
	g.Bytes = min(g.Bytes, excess(t.setAside(rs.bytes+max(g.Bytes, held)), rs.bytes))
	rs.add(client, reservation{bytes: max(g.Bytes, held), conn: conn, expires: t.env.Now + wire.SpaceLeaseNs})
	return g
}

// excess is a-b, or 0 if b is larger.
func excess(a, b uint64) uint64 { return a - min(a, b) }
