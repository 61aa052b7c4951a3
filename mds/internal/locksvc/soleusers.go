package locksvc

import "github.com/capstan-fs/capstan/wire"

const (
	// A client earns a delegation by seriesGrants locks, with no pause of seriesPauseNs.
	seriesGrants  = 8
	seriesPauseNs = 1e9
	// sharedNs is how long a file counts as shared after requests of two clients.
	sharedNs = 2e9
	// maxWatchedFiles bounds the memory. Beyond it, all series begin again.
	maxWatchedFiles = 8192
)

// soleUsers finds the files that one client locks again and again.
type soleUsers map[wire.Ino]series

type series struct {
	client      uint64
	grants      int
	queries     int           // since the last grant
	mode        wire.LockType // the strongest among those grants
	last        int64
	sharedUntil int64
}

// asked notes a request.
func (u soleUsers) asked(ino wire.Ino, client uint64, now int64) {
	s, known := u[ino]
	if !known && len(u) >= maxWatchedFiles {
		clear(u)
	}
	if known && s.client != client {
		s.sharedUntil = s.last + sharedNs
	}
	if now < s.sharedUntil || now-s.last > seriesPauseNs {
		s.grants = 0
		s.queries = 0
	}
	s.client, s.last = client, now
	u[ino] = s
}

// granted notes that the last request got its lock, and reports whether that completes a series. mode
// is the strongest lock of the series.
func (u soleUsers) granted(ino wire.Ino, lock wire.LockType) (mode wire.LockType, complete bool) {
	s := u[ino]
	if s.grants == 0 || lock == wire.LockWrite {
		s.mode = lock
	}
	s.grants = (s.grants + 1) % seriesGrants
	s.queries = 0
	u[ino] = s
	return s.mode, s.grants == 0
}

// queried notes that the last request was a query that found no conflict, and reports whether that
// completes a series.
func (u soleUsers) queried(ino wire.Ino) (complete bool) {
	s := u[ino]
	s.queries = (s.queries + 1) % seriesGrants
	u[ino] = s
	return s.queries == 0
}
