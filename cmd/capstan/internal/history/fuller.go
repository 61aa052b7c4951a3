package history

import (
	"errors"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// maxCompared limits the older snapshots that findFuller opens.
const maxCompared = 32

// Fuller is an older state of a directory with more entries.
type Fuller struct {
	Path  string    `json:"path"`
	Taken time.Time `json:"taken"`

	justBefore bool // the very last snapshot had more
}

// entriesOf adds the directory's own names, because the recursive count lacks hard links to files elsewhere.
func entriesOf(dir *node) uint64 {
	return statistic(dir, "ceph.dir.rentries") + statistic(dir, "ceph.dir.entries")
}

// findFuller goes back to where a directory began to shrink. It returns the zero value if it has not shrunk.
func findFuller(dir *node, older []snapshot) (found Fuller, _ error) {
	most := entriesOf(dir)
	older = older[max(0, len(older)-maxCompared):]
	for i, s := range slices.Backward(older) {
		past, err := s.open(0)
		if errors.Is(err, unix.EACCES) {
			break
		}
		if past == nil {
			return found, err
		}
		entries := entriesOf(past)
		past.Close()
		if entries < most {
			break
		}
		if entries > most {
			most = entries
			found = Fuller{s.path(), s.taken, found.justBefore || i == len(older)-1}
		}
	}
	return found, nil
}
