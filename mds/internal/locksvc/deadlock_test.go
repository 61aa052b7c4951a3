package locksvc

import (
	"fmt"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// A redirected request that completes a cycle is refused only if no call in the cycle is newer.
func TestTheNewestCallOfACycleIsRefusedAfterARedirect(t *testing.T) {
	const apart = 20 * time.Millisecond
	for _, waited := range []time.Duration{0, apart / 2, 2 * apart} {
		t.Run(fmt.Sprint(waited), func(t *testing.T) {
			f := newFixture()
			f.locks.Restore()
			pass := func(d time.Duration) {
				f.Env.Now += int64(d)
				f.Env.Wall = wire.TimeOf(time.Unix(1e9, f.Env.Now))
				f.locks.Tick()
				f.Settle()
			}
			lock := func(s *sessions.Session, at uint64, waited time.Duration) func() *wire.Reply {
				return f.Send(s, wire.Request{Op: wire.OpSetlk, Ino: f.file.Ino(), WaitedUs: uint64(waited.Microseconds()),
					Lock: wire.FileLock{Type: wire.LockWrite, Wait: true, Start: at, End: at}})
			}
			pass(time.Second)
			lock(f.a, 0, 0)
			lock(f.b, 1, 0)
			older := lock(f.a, 1, 0)
			pass(apart)
			newer := lock(f.b, 0, waited)
			if waited > apart {
				older, newer = newer, older
				pass(time.Second)
			}
			if older() != nil || newer() == nil || newer().Errno != uint32(errno.EDEADLK) {
				t.Errorf("the older call got %+v, the newer %+v", older(), newer())
			}
		})
	}
}
