package boottime

import "time"

// UseGoClock makes Now follow Go's wall clock alone, for tests under the virtual time of
// testing/synctest. It must be called before the first use of Now.
func UseGoClock() {
	system.local = func() (monotonic, wall int64) {
		now := time.Now().UnixNano()
		return now, now
	}
	system.boot = func() int64 { return time.Now().UnixNano() }
}
