package mount

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"
)

// The kernel never passes leases, or flock on a directory, to a FUSE server. They hold on this host
// only and cannot be refused, so the mount warns of them. They are the only locks of the mount that
// appear in /proc/locks.

// localLockInterval is how often /proc/locks is read.
const localLockInterval = 10 * time.Second

// LocalLock is a lock that holds on this host alone.
type LocalLock struct {
	Kind string `json:"kind"` // FLOCK, LEASE, POSIX, OFDLCK
	PID  int    `json:"pid"`
	Ino  uint64 `json:"ino"`
}

// localLocks reads the lines of /proc/locks that are of device dev (major:minor).
func localLocks(text, dev string) []LocalLock {
	out := []LocalLock{}
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) > 1 && f[1] == "->" { // waits for the one above
			continue
		}
		if len(f) < 6 {
			continue
		}
		parts := strings.Split(f[5], ":")
		if len(parts) != 3 {
			continue
		}
		major, err1 := strconv.ParseUint(parts[0], 16, 32)
		minor, err2 := strconv.ParseUint(parts[1], 16, 32)
		ino, err3 := strconv.ParseUint(parts[2], 10, 64)
		if err1 != nil || err2 != nil || err3 != nil || fmt.Sprintf("%d:%d", major, minor) != dev {
			continue
		}
		pid, _ := strconv.Atoi(f[4]) // -1 for an OFD lock
		out = append(out, LocalLock{Kind: f[1], PID: pid, Ino: ino})
	}
	return out
}

// LocalLocks lists the locks of this mount that the kernel keeps by itself.
func (m *Mounted) LocalLocks() []LocalLock {
	b, err := os.ReadFile("/proc/locks")
	if err != nil {
		return []LocalLock{}
	}
	return localLocks(string(b), m.dev)
}

// watchLocalLocks warns once of each local lock, until the mount ends.
func (m *Mounted) watchLocalLocks(log zerolog.Logger) {
	warned := map[LocalLock]bool{}
	t := time.NewTicker(localLockInterval)
	defer t.Stop()
	for {
		select {
		case <-m.Done:
			return
		case <-t.C:
			warned = warnNewLocks(log, m.LocalLocks(), warned)
		}
	}
}

func warnNewLocks(log zerolog.Logger, now []LocalLock, warned map[LocalLock]bool) map[LocalLock]bool {
	next := make(map[LocalLock]bool, len(now))
	for _, l := range now {
		next[l] = true
		if !warned[l] {
			log.Warn().Str("kind", l.Kind).Int("pid", l.PID).Uint64("ino", l.Ino).Msg("this lock holds on this host only: the kernel does not ask a FUSE file system for leases, nor for flock on a directory (docs/reference/guarantees.md)")
		}
	}
	return next
}
