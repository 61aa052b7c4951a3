package audit

import (
	"path"
	"time"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
)

// maxFormerPaths limits how far back a path is followed. Each step reads all logs once.
const maxFormerPaths = 16

// formerPath is what a target was called until it, or a directory above it, was renamed.
type formerPath struct {
	path  string
	until time.Time
}

// pathBefore returns what a path was called before a record, if that has renamed it.
func pathBefore(r *auditlog.Record, name string) (string, bool) {
	moved := func(from, to string) (string, bool) {
		if from == "" || to == "" || !within(name, to) {
			return "", false
		}
		return path.Join(from, name[len(to):]), true
	}
	if before, ok := moved(r.At.Path, r.To.Path); ok || r.Action != auditlog.Exchange {
		return before, ok
	}
	return moved(r.To.Path, r.At.Path)
}

// followRenames fills in the target's former paths, the latest first. Scan visits all records. It reports
// false if there are more.
func (t *Target) followRenames(since time.Time, scan func(visit func(*auditlog.Record))) (complete bool) {
	later := formerPath{path: t.Path}
	for {
		var found formerPath
		scan(func(r *auditlog.Record) {
			at := timeOf(r)
			if at.Before(since) || !at.After(found.until) || !later.until.IsZero() && !at.Before(later.until) {
				return
			}
			if before, ok := pathBefore(r, later.path); ok {
				found = formerPath{before, at}
			}
		})
		if found.path == "" || len(t.former) == maxFormerPaths {
			return found.path == ""
		}
		t.former = append(t.former, found)
		later = found
	}
}

// pathAt returns the path that the target had at a time.
func (t *Target) pathAt(at time.Time) string {
	name := t.Path
	for _, f := range t.former {
		if !at.After(f.until) {
			name = f.path
		}
	}
	return name
}
