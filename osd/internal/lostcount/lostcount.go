// Package lostcount counts, on the primary of a PG that may have had a loss, the objects that still
// have lost data. It walks the PG once, and corrects the count with each later change.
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
}

// Disk runs work outside the core, and then calls then in a step unless the interval has ended.
type Disk interface {
	Read(class sched.Class, work, then func())
}

// Counter is that of one PG.
type Counter struct {
	objects Objects
	disk    Disk

	begun, ended bool
	cursor       string // the last name that the walk has passed
	count        uint64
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
			if objects.LostWithinSize(o.Name) {
				c.count++
			}
		}
		c.ended = len(batch) < batchNames
		if !c.ended {
			c.walk()
		}
	})
}

// Counts reports whether the count includes an object. Call it before a change, for Changed.
func (c *Counter) Counts(name string) bool {
	return (c.ended || c.begun && name <= c.cursor) && c.objects.LostWithinSize(name)
}

// Changed corrects the count after a change of an object.
func (c *Counter) Changed(name string, counted bool) {
	switch counts := c.Counts(name); {
	case counts && !counted:
		c.count++
	case counted && !counts:
		c.count--
	}
}

// Count is the number of objects so far.
func (c *Counter) Count() uint64 { return c.count }

// None reports whether the walk has ended, and no object counts.
func (c *Counter) None() bool { return c.ended && c.count == 0 }
