// Package lostcount counts, on the primary of a PG that may have had a loss, the objects that still
// have lost data, and those with data of an older copy. It walks the PG once, and corrects the counts
// with each later change.
package lostcount

import (
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// batchNames is the number of objects that one step visits.
const batchNames = 256

// Objects reads the PG.
type Objects interface {
	Scan(after string, max int) []wire.ObjVersion
	Prefetch(name string)
	List(after string, max int) []wire.ObjVersion
	LostWithinSize(name string) bool
	Revived(name string) bool
}

// Disk runs work outside the core, and then calls then in a step unless the interval has ended.
type Disk interface {
	Read(class sched.Class, work, then func())
}

// Marks counts objects by their marks.
type Marks struct{ lost, revived int }

// Counter is that of one PG.
type Counter struct {
	objects Objects
	disk    Disk

	begun, ended bool
	cursor       string // the last name that the walk has passed
	count        Marks
}

// New returns a counter that has not begun.
func New(objects Objects, disk Disk) *Counter { return &Counter{objects: objects, disk: disk} }

// NewInterval forgets the count, since reconciliation may change any object.
func (c *Counter) NewInterval() { *c = Counter{objects: c.objects, disk: c.disk} }

// Begin starts the walk, once in each interval.
func (c *Counter) Begin() {
	if !c.begun {
		c.begun = true
		c.walk()
	}
}

// walk visits the next batch. The job only brings the records into memory.
func (c *Counter) walk() {
	objects, after := c.objects, c.cursor
	c.disk.Read(sched.Scrub, func() {
		for _, o := range objects.Scan(after, batchNames) {
			objects.Prefetch(o.Name)
		}
	}, func() {
		batch := objects.List(after, batchNames)
		for _, o := range batch {
			c.cursor = o.Name
			c.Changed(o.Name, Marks{})
		}
		c.ended = len(batch) < batchNames
		if !c.ended {
			c.walk()
		}
	})
}

// Counts returns what an object adds to the counts. Call it before a change, for Changed.
func (c *Counter) Counts(name string) (m Marks) {
	if !c.ended && (!c.begun || name > c.cursor) {
		return m
	}
	if c.objects.LostWithinSize(name) {
		m.lost = 1
	}
	if c.objects.Revived(name) {
		m.revived = 1
	}
	return m
}

// Changed corrects the counts after a change of an object.
func (c *Counter) Changed(name string, counted Marks) {
	counts := c.Counts(name)
	c.count.lost += counts.lost - counted.lost
	c.count.revived += counts.revived - counted.revived
}

// Count is the number of objects with lost data so far.
func (c *Counter) Count() uint64 { return uint64(c.count.lost) }

// None reports whether the walk has ended, and no object has a mark.
func (c *Counter) None() bool { return c.ended && c.count == Marks{} }
