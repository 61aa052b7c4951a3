package pace

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// monitors grant 100 bytes a second once, and are away from then on.
type monitors struct {
	limits atomic.Pointer[wire.RateLimits]
	calls  atomic.Int32
}

func (m *monitors) RateLimits() *wire.RateLimits { return m.limits.Load() }

func (m *monitors) Call(context.Context, wire.Message) (wire.Message, error) {
	if m.calls.Add(1) > 1 {
		return nil, errors.New("away")
	}
	return &wire.RateGrant{Bytes: wire.MilliRateOf(100)}, nil
}

func TestWhatEndsAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mons monitors
		var revoking atomic.Bool
		mons.limits.Store(&wire.RateLimits{Entries: []wire.RateLimit{{Subject: wire.VolumeSubject("web"), Bytes: 500}}})
		p := &Pacer{Env: op.NewEnv(zerolog.Nop(), func() int64 { return time.Now().UnixNano() }), Monitors: &mons, Revoking: revoking.Load}
		waits := func(what string, locksPages bool, want time.Duration) {
			p.Tick()
			synctest.Wait()
			p.Charge(0, Bytes, 300)
			start := time.Now()
			if err := p.AdmitIO(nil, locksPages); err != nil || (time.Since(start)-want).Abs() > 2*recheck {
				t.Errorf("%s: waited %v, want %v; error %v", what, time.Since(start), want, err)
			}
		}
		p.SetRoot("volumes/web2")
		waits("another volume", false, 0)
		if mons.calls.Load() != 0 {
			t.Error("a mount without a limit has sent a report")
		}
		p.SetRoot("volumes/web/logs")
		waits("granted", true, 3*time.Second)
		waits("monitors away", true, 3*time.Second)
		time.AfterFunc(time.Second, func() { revoking.Store(true) })
		waits("revoke", true, time.Second)
		waits("the debt stays", false, 5*time.Second)
		time.AfterFunc(time.Second, func() { mons.limits.Store(nil); p.Tick() })
		waits("limit removed", false, time.Second)
	})
}

// The kernel holds the directory's lock for the call, and needs it to expire the names of a revoked lease.
func TestAnOperationGivesWayToAnExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mons monitors
		mons.limits.Store(&wire.RateLimits{Entries: []wire.RateLimit{{Subject: wire.VolumeSubject("web"), Ops: 16}}})
		p := &Pacer{Env: op.NewEnv(zerolog.Nop(), func() int64 { return time.Now().UnixNano() }), Monitors: &mons}
		p.SetRoot("volumes/web")
		p.Charge(0, Ops, 60)
		time.AfterFunc(time.Second, func() { p.Env.SlowExpiries.Add(1) })
		start := time.Now()
		if err := p.Admit(nil, Ops); err != nil || (time.Since(start)-time.Second).Abs() > recheck {
			t.Errorf("waited %v; error %v", time.Since(start), err)
		}
	})
}

func TestTheLimitOfAUserSlowsNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mons monitors
		mons.limits.Store(&wire.RateLimits{Entries: []wire.RateLimit{{Subject: wire.UserSubject(1001), Bytes: 500}}})
		p := &Pacer{Env: op.NewEnv(zerolog.Nop(), func() int64 { return time.Now().UnixNano() }), Monitors: &mons}
		p.SetRoot("/")
		waitOf := func(uid uint32) time.Duration {
			p.Charge(uid, Bytes, 300)
			start := time.Now()
			if err := p.AdmitIO(&op.Caller{UID: uid}, false); err != nil {
				t.Fatal(err)
			}
			return time.Since(start)
		}
		if got := waitOf(1002); got != 0 || mons.calls.Load() != 0 {
			t.Errorf("another user waited %v, and the mount sent %d reports", got, mons.calls.Load())
		}
		if got := waitOf(1001); (got - 3*time.Second).Abs() > 2*recheck {
			t.Errorf("the limited user waited %v", got)
		}
		time.Sleep(2 * idleUser)
		p.Tick()
		synctest.Wait()
		reports := mons.calls.Load()
		time.Sleep(idleUser)
		p.Tick()
		synctest.Wait()
		if mons.calls.Load() != reports {
			t.Error("the mount still reports for a user who has left")
		}
	})
}
