package loss

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/wire"
)

// maxListed is how many of the latest losses a Report has.
const maxListed = 4096

// Values of Loss.What, besides the names of operations.
const (
	Data  = "data"
	Attrs = "size and times"
	Locks = "locks"
	// Snapshot: the file is whole, but a snapshot that was taken during an eviction lacks its changes.
	Snapshot = "snapshot"
	// Many stands for the losses that a full ledger has merged.
	Many = "many changes"
)

// Loss is something that a call had reported as done, and that the file system does not have.
type Loss struct {
	Time  time.Time `json:"time"`
	Path  string    `json:"path"`            // below the root of the mount, as last known
	What  string    `json:"what"`            // "data", "size and times", "locks", "snapshot", or an operation such as "rename"
	Bytes uint64    `json:"bytes,omitempty"` // of data
	Cause string    `json:"cause"`
	UID   uint32    `json:"uid"` // the owner of the file, or the caller of the operation
	// FailsSync: a sync of the reader fails because of this loss.
	FailsSync bool `json:"fails_sync,omitempty"`
}

// Report lists losses, oldest first.
type Report struct {
	Losses  []Loss `json:"losses"`
	Omitted uint64 `json:"omitted"`          // older ones
	Others  uint64 `json:"others,omitempty"` // of other users, or at unknown places, which the caller may not see
	// Pending counts the losses that fail a sync of the reader, also those that are omitted.
	Pending uint64 `json:"pending,omitempty"`
	// Stopped lists the programs that get EIO because of a loss.
	Stopped []Stopped `json:"stopped,omitempty"`
}

// Stopped is a program that has lost a lock, and may change nothing, or has lost a change, and may destroy no
// older file.
type Stopped struct {
	Lock bool    `json:"lock"`
	UID  *uint32 `json:"uid,omitempty"` // nil: not known, as on a volume
	// Processes are stopped with their descendants. Without any, the whole Session is, or else the whole user.
	Processes []Process `json:"processes,omitempty"`
	Session   uint32    `json:"session,omitempty"`
	Except    uint32    `json:"except,omitempty"` // a process of the session that is not stopped, nor are its descendants
	// ExceptAlone says that the descendants of Except are stopped all the same.
	ExceptAlone bool `json:"except_alone,omitempty"`
	// Close has the files whose close ends the stop. Without any, the losses have to be accepted.
	Close []string `json:"close,omitempty"`
}

// Process is one of this host, with its number in the mount's PID namespace.
type Process struct {
	PID  uint32 `json:"pid"`
	Name string `json:"name"`
}

// Latest keeps so many losses and stops, and counts the other losses as omitted.
func (r Report) Latest(n int) Report {
	older := max(len(r.Losses)-n, 0)
	r.Losses = r.Losses[older:]
	r.Omitted += uint64(older)
	r.Stopped = r.Stopped[:min(n, len(r.Stopped))]
	return r
}

// Below selects the losses at or below a path, and makes their paths begin there.
func (r Report) Below(dir string) Report {
	selected := Report{Losses: []Loss{}, Omitted: r.Omitted, Others: r.Others, Pending: r.Pending}
	for _, x := range r.Losses {
		if rest, isBelow := below(dir, x.Path); isBelow {
			x.Path = rest
			selected.Losses = append(selected.Losses, x)
		} else if !strings.HasPrefix(x.Path, "/") {
			selected.Others++
		}
	}
	for _, x := range r.Stopped { // a stop applies everywhere
		x.Close = slices.Clone(x.Close)
		for i, file := range x.Close {
			rest, isBelow := below(dir, file)
			if !isBelow {
				rest = "?" + file
			}
			x.Close[i] = rest
		}
		selected.Stopped = append(selected.Stopped, x)
	}
	return selected
}

func below(dir, path string) (rest string, isBelow bool) {
	if dir == "/" {
		return path, true
	}
	rest, hasPrefix := strings.CutPrefix(path, dir)
	return cmp.Or(rest, "/"), hasPrefix && (rest == "" || rest[0] == '/')
}

// Report lists the latest losses that concern a reader, and the stops among its programs. locks are the lost
// locks of the mount.
func (l *Ledger) Report(reader Asker, locks []holders.Stopped) Report {
	l.Sweep()
	l.mu.Lock()
	report := Report{Losses: []Loss{}, Omitted: l.omitted}
	paths := map[wire.Ino]string{}
	for authors := range l.losses() {
		first := authors[0]
		paths[first.Ino] = first.path
		switch {
		case first.what() == "":
		case first.Owner == reader.UID || slices.ContainsFunc(authors, func(r *record) bool { return r.concerns(reader) }):
			x := first.listed()
			x.FailsSync = slices.ContainsFunc(authors, func(r *record) bool { return r.failsSyncOf(reader) })
			if x.FailsSync {
				report.Pending++
			}
			report.Losses = append(report.Losses, x)
		default:
			report.Others++
			if slices.ContainsFunc(authors, func(r *record) bool { return r.failsSyncOf(reader) }) {
				report.Pending++
			}
		}
	}
	stops := l.currentStops()
	l.mu.Unlock()
	report.Stopped = append(describeLocks(locks, reader, paths), describeStops(stops, reader, paths)...)
	return report.Latest(maxListed)
}

func (r *record) listed() Loss {
	return Loss{Time: time.Unix(0, r.UnixNs), Path: r.path, What: r.what(), Bytes: r.Bytes, Cause: r.cause.Error(), UID: r.Owner}
}

// From returns the losses from the given number on that fit into a renewal, and the number after them. It
// leaves out those that an earlier process has announced.
func (l *Ledger) From(n uint64) (list []wire.Loss, next uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next = max(n, l.announced+1)
	i, _ := l.find(next)
	for _, r := range l.records[i:] {
		if r.Number < next || r.what() == "" {
			continue
		} else if len(list) == wire.MaxLosses {
			break
		}
		list = append(list, wire.Loss{Path: r.path, What: r.what(), Cause: r.cause.Error()})
		r.Announced = true
		next = r.Number + 1
	}
	return list, next
}
