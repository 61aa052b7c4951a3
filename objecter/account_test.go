package objecter

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

func TestAccountSpendsOnlyWhatWasGranted(t *testing.T) {
	var a account
	now := time.Now()
	want := func(n uint64, state SpaceState) {
		t.Helper()
		if got := a.check(n, 100, now); got != state {
			t.Fatalf("write of %d: state %d, want %d; %+v", n, got, state, a)
		}
	}
	ask := func() *wire.SpaceRequest {
		a.asking, a.askedAt = true, now
		return a.request(now)
	}
	want(10, SpacePending)
	ask()
	a.granted(&wire.SpaceGrant{Bytes: 100}, now)
	want(100, SpaceGranted)
	a.charge(60)
	a.release(20) // stored data is no credit before the OSD says so
	want(41, SpacePending)
	if m := ask(); m.Held != 40 || m.Credit != 40 || m.Need != 41 {
		t.Fatalf("request %+v", m)
	}
	a.charge(30) // while the request is on its way
	a.granted(&wire.SpaceGrant{Bytes: 75}, now)
	want(5, SpaceGranted)
	want(6, SpaceShort)
	a.release(70)
	ask()
	a.granted(&wire.SpaceGrant{Full: true}, now)
	want(6, SpaceFull)

	now = now.Add(grantRetry)
	want(6, SpacePending)
	ask()
	now = now.Add(2 * grantPatience)
	want(6, SpaceUnknown)
	a.granted(&wire.SpaceGrant{Bytes: 100}, now)
	now = now.Add(grantValidity)
	want(6, SpacePending)
}
