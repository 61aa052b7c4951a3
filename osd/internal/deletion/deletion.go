// Package deletion removes a PG from the local store, at the pace that the disk's scheduler allows.
package deletion

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// batchNames is how many objects one transaction removes.
const batchNames = 256

// Objects lists the PG. All three may be called outside the core.
type Objects interface {
	Scan(after string, max int) []wire.ObjVersion
	Prefetch(name string)
	AwaitRoom()
}

// Deps is what a Deleter uses.
type Deps struct {
	Disk    *sched.Lane
	Objects Objects
	Submit  func(t *pglog.Txn)
	Allowed func() bool            // asked before each batch
	Keeps   func(name string) bool // an object must stay for now
	Emptied func()                 // called before the transaction that removes the log and the named values
}

// Deleter deletes one PG.
type Deleter struct {
	Deps
	running bool
	cursor  string   // the objects up to here are deleted
	kept    []string // except for these
	atEnd   bool     // only those are left
	done    bool
}

// New returns the deleter of a PG.
func New(d Deps) *Deleter { return &Deleter{Deps: d} }

// NewInterval forgets the progress. The PG may get new objects, and its jobs are cancelled.
func (d *Deleter) NewInterval() { *d = Deleter{Deps: d.Deps} }

// Done reports whether the last transaction has been submitted.
func (d *Deleter) Done() bool { return d.done }

// Continue deletes batch after batch while that is allowed.
func (d *Deleter) Continue() {
	if d.running || d.done || !d.Allowed() {
		return
	}
	if d.atEnd {
		if !slices.ContainsFunc(d.kept, func(name string) bool { return !d.Keeps(name) }) {
			return
		}
		*d = Deleter{Deps: d.Deps}
	}
	d.running = true
	var batch []wire.ObjVersion
	after := d.cursor
	d.Disk.Write(sched.Deletion, func() {
		d.Objects.AwaitRoom()
		batch = d.Objects.Scan(after, batchNames)
		for _, o := range batch {
			d.Objects.Prefetch(o.Name)
		}
	}, func() {
		d.running = false
		d.atEnd = len(batch) == 0 && len(d.kept) > 0
		if d.atEnd {
			return
		}
		t := &pglog.Txn{RemovePG: len(batch) == 0}
		for _, o := range batch {
			d.cursor = o.Name
			if d.Keeps(o.Name) {
				d.kept = append(d.kept, o.Name)
			} else {
				t.Objs = append(t.Objs, object.Change{Name: o.Name, Remove: true})
			}
		}
		if d.done = t.RemovePG; d.done {
			d.Emptied()
		}
		d.Submit(t)
		d.Continue()
	})
}
