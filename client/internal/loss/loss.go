// Package loss records what a call had reported as done and the file system does not have.
package loss

import (
	"time"

	"cmp"
	"strings"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// maxLosses is how many of the latest losses are listed.
const maxLosses = 4096

// Values of Loss.What, besides the names of operations.
const (
	Data  = "data"
	Attrs = "size and times"
	Locks = "locks"
	// Snapshot: the file is whole, but a snapshot that was taken during an eviction lacks its changes.
	Snapshot = "snapshot"
)

// Loss is something that a call had reported as done, and that the file system does not have.
type Loss struct {
	Time  time.Time `json:"time"`
	Path  string    `json:"path"`            // below the root of the mount, as last known
	What  string    `json:"what"`            // "data", "size and times", "locks", "snapshot", or an operation such as "rename"
	Bytes uint64    `json:"bytes,omitempty"` // of data
	Cause string    `json:"cause"`
	UID   uint32    `json:"uid"` // the owner of the file, or the caller of the operation

	file *inode.Inode // whose data is lost; it may have left the cache
}

// Report lists losses, oldest first.
type Report struct {
	Losses  []Loss `json:"losses"`
	Omitted uint64 `json:"omitted"`          // older ones
	Others  uint64 `json:"others,omitempty"` // of other users, or at unknown places, which the caller may not see
}

// Latest keeps so many losses, and counts the rest as omitted.
func (r Report) Latest(n int) Report {
	older := len(r.Losses) - n
	return Report{Losses: r.Losses[older:], Omitted: r.Omitted + uint64(older), Others: r.Others}
}

// Below selects the losses at or below a path that are of the wanted users, and makes their paths begin there.
func (r Report) Below(dir string, wanted func(uid uint32) bool) Report {
	selected := Report{Losses: []Loss{}, Omitted: r.Omitted}
	for _, x := range r.Losses {
		rest, hasPrefix := strings.CutPrefix(x.Path, dir)
		switch {
		case dir == "/":
		case hasPrefix && (rest == "" || rest[0] == '/'):
			x.Path = cmp.Or(rest, "/")
		case strings.HasPrefix(x.Path, "/"):
			continue
		default:
			selected.Others++
			continue
		}
		if wanted(x.UID) {
			selected.Losses = append(selected.Losses, x)
		} else {
			selected.Others++
		}
	}
	return selected
}

// Log is the losses of one client.
type Log struct {
	Env *op.Env

	mu     lock.Leaf
	report Report
	count  uint64 // of those that fail a sync
	last   error
}

// Add lists a loss. file is set if it is one of data.
func (l *Log) Add(x Loss, file *inode.Inode, cause error) {
	x.Time, x.Cause, x.file = time.Now(), cause.Error(), file
	if file != nil {
		x.UID = file.Attr.UID
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.report
	if n := len(r.Losses) - 1; n >= 0 && file != nil && r.Losses[n].file == file && r.Losses[n].Cause == x.Cause {
		r.Losses[n].Time, r.Losses[n].Bytes = x.Time, r.Losses[n].Bytes+x.Bytes
	} else if r.Losses = append(r.Losses, x); len(r.Losses) > maxLosses {
		r.Losses[0] = Loss{}
		r.Losses, r.Omitted = r.Losses[1:], r.Omitted+1
	}
}

// FailSync makes the syncs in progress fail.
func (l *Log) FailSync(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count, l.last = l.count+1, cause
}

// Count returns how often FailSync was called, and its last cause.
func (l *Log) Count() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count, l.last
}

// Writes records that n buffered bytes of a file will never reach the OSDs.
func (l *Log) Writes(in *inode.Inode, path string, n uint64, cause error) {
	l.Add(Loss{Path: path, What: Data, Bytes: n}, in, cause)
	l.FailSync(cause)
	in.Fail(cause)
	in.Blocks.Forget()
	l.Env.Log.Error().Err(cause).Stringer("ino", in.Ino).Str("file", path).Uint64("bytes", n).
		Msg("buffered writes are lost: fsync and close say so")
}

// Report returns a copy of the list.
func (l *Log) Report() Report {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Report{Losses: append([]Loss{}, l.report.Losses...), Omitted: l.report.Omitted}
}

// From returns the losses from the nth on that fit into a renewal, and the number of the next.
func (l *Log) From(n uint64) (list []wire.Loss, next uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = max(n, l.report.Omitted)
	rest := l.report.Losses[n-l.report.Omitted:]
	for _, x := range rest[:min(len(rest), wire.MaxLosses)] {
		list = append(list, wire.Loss{Path: x.Path, What: x.What, Cause: x.Cause})
	}
	return list, n + uint64(len(list))
}

// Any reports whether anything was lost.
func (l *Log) Any() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.report.Losses) > 0
}

// Files returns those that have lost data.
func (l *Log) Files() (files []*inode.Inode) {
	for _, x := range l.Report().Losses {
		if x.file != nil {
			files = append(files, x.file)
		}
	}
	return files
}

// TakeUnreported returns the cause if a file has lost data and no call has said so yet.
func (l *Log) TakeUnreported(o *op.Op, ino wire.Ino) error {
	defer o.Unlock(o.Mark())
	for _, file := range l.Files() {
		if file.Ino != ino {
			continue
		}
		file.Lock(o)
		if file.Errors.Report() {
			return file.Errors.Last()
		}
	}
	return nil
}

// Locate updates the paths of the losses with a cause. It needs an exclusive operation.
func (l *Log) Locate(cause error) {
	for i := range l.report.Losses {
		if x := &l.report.Losses[i]; x.Cause == cause.Error() {
			x.Path = x.file.Path()
		}
	}
}
