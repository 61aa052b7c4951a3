package objecter

import (
	"time"

	"github.com/capstan-fs/capstan/wire"
)

const (
	grantRetry    = 25 * time.Millisecond // how long a refusal stands
	grantPatience = time.Second           // with an OSD that does not answer
	grantIdle     = 30 * time.Second      // an unused grant is given back
	// grantContention is how long a write waits for space that other clients have reserved.
	grantContention = 5 * time.Second
	// grantValidity leaves the rest of the OSD's lease for write-back.
	grantValidity = time.Duration(wire.SpaceLeaseNs) / 5
)

// account is the space that one OSD has granted to this instance, in bytes.
type account struct {
	held  uint64 // accepted writes that are not answered
	limit uint64 // the last grant
	spent uint64 // of limit: held when it was requested, and what was charged since
	need  uint64 // the largest write that waits
	want  uint64

	usedAt, renewAt, validUntil time.Time

	line        *line // of the last request
	unsupported bool  // the OSD on line is of a release without grants
	reserved    bool  // the OSD may have a reservation

	asking, sent bool // one request is open at most
	askedAt      time.Time
	asked        wire.SpaceRequest
	charged      uint64 // since the request

	refusal      SpaceState // of asked.Need; it stands until refusedUntil
	refusedUntil time.Time
	starvedSince time.Time // refused since then although it held nothing
}

func (a *account) credit(now time.Time) uint64 {
	if now.After(a.validUntil) {
		return 0
	}
	return a.limit - min(a.limit, a.spent)
}

// check decides on a write of n bytes, and notes the need for a request.
func (a *account) check(n, want uint64, now time.Time) SpaceState {
	a.usedAt, a.want = now, want
	switch {
	case n <= a.credit(now):
		return SpaceGranted
	case a.unsupported && !a.line.dead.Load(), a.asking && now.Sub(a.askedAt) > grantPatience:
		return SpaceUnknown
	}
	refused := now.Before(a.refusedUntil)
	if refused && a.refusal == SpaceFull && n >= a.asked.Need {
		return SpaceFull
	}
	a.need = max(a.need, n)
	if refused && a.refusal == SpaceShort {
		return SpaceShort
	}
	return SpacePending
}

func (a *account) charge(n uint64) {
	a.held += n
	a.spent += n
	a.charged += n
}

func (a *account) release(n uint64) {
	if a.held -= n; n > 0 && a.refusal == SpaceShort && a.held <= a.asked.Held/2 {
		a.refusedUntil = time.Time{}
	}
}

func (a *account) active() bool { return a.reserved || a.asking || a.need > 0 }

func (a *account) idle(now time.Time) bool { return a.held == 0 && now.Sub(a.usedAt) > grantIdle }

// due reports whether a request should be sent.
func (a *account) due(now time.Time) bool {
	switch {
	case a.asking:
		return false
	case a.need > 0:
		return !now.Before(a.refusedUntil)
	}
	// A renewal turns what has been stored since the last one into credit again.
	return a.reserved && (!now.Before(a.renewAt) || a.spent > a.held+a.limit/4)
}

func (a *account) request(now time.Time) *wire.SpaceRequest {
	if a.idle(now) {
		a.limit, a.want = 0, 0
	}
	m := wire.SpaceRequest{Held: a.held, Credit: a.credit(now), Need: a.need, Want: a.want}
	a.asked, a.charged, a.refusedUntil = m, 0, time.Time{}
	return &m
}

func (a *account) granted(m *wire.SpaceGrant, now time.Time) {
	a.asking, a.sent, a.need = false, false, 0
	a.limit, a.spent = m.Bytes, a.asked.Held+a.charged
	a.reserved = m.Bytes+a.asked.Held+a.asked.Credit > 0
	a.renewAt, a.validUntil = now.Add(time.Duration(m.RenewNs)), a.askedAt.Add(grantValidity)
	refused := a.asked.Need > 0 && m.Bytes < a.asked.Held+a.asked.Need
	if !refused || m.Full || a.asked.Held > 0 {
		a.starvedSince = time.Time{}
	} else if a.starvedSince.IsZero() || now.Sub(a.starvedSince) > 2*grantContention {
		a.starvedSince = now
	}
	switch {
	case !refused:
	case m.Full, !a.starvedSince.IsZero() && now.Sub(a.starvedSince) > grantContention:
		a.refusal, a.refusedUntil = SpaceFull, now.Add(grantRetry)
	case a.asked.Held == 0 || a.held > a.asked.Held/2: // otherwise the refusal is outdated already
		a.refusal, a.refusedUntil = SpaceShort, now.Add(grantRetry)
	}
}

// disconnected makes the account state its reservation again: the OSD may have restarted.
func (a *account) disconnected() {
	a.line, a.sent, a.unsupported, a.renewAt = nil, false, false, time.Time{}
}
