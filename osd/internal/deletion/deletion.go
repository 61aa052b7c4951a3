// Package deletion removes a PG from the local store, at the pace that the disk's scheduler allows.
package deletion

import (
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
	Allowed func() bool // asked before each batch
	Emptied func()      // called before the transaction that removes the log and the named values
}

// Deleter deletes one PG.
type Deleter struct {
	Deps
	running bool
	cursor  string // the objects up to here are deleted
	done    bool
}

// New returns the deleter of a PG.
func New(d Deps) *Deleter { return &Deleter{Deps: d} }

// NewInterval forgets the progress. The PG may get new objects, and its jobs are cancelled.
func (d *Deleter) NewInterval() { d.running, d.cursor, d.done = false, "", false }

// Done reports whether the last transaction has been submitted.
func (d *Deleter) Done() bool { return d.done }

// Continue deletes batch after batch while that is allowed.
func (d *Deleter) Continue() {
	if d.running || d.done || !d.Allowed() {
		return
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
		t := &pglog.Txn{RemovePG: len(batch) == 0}
		for _, o := range batch {
			t.Objs, d.cursor = append(t.Objs, object.Change{Name: o.Name, Remove: true}), o.Name
		}
		if d.done = t.RemovePG; d.done {
			d.Emptied()
		}
		d.Submit(t)
		d.Continue()
	})
}
