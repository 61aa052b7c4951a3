package snaptable

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// ErrRewritten says that the stored changes do not lead from a copy's version to the current one: the
// reader was too slow, or a repair or version 0.3.0 has written the table.
var ErrRewritten = errors.New("the snapshot table has changed too much to be followed")

// Copy is the table that a standby keeps, so that a rank that starts there reads only the latest changes.
// The zero value is empty. Its methods need a store that answers before Do returns.
type Copy struct {
	table *Table // nil: not read yet
}

// Refresh brings the rows up to date. After ErrRewritten, the copy is empty.
func (c *Copy) Refresh(o Object) (err error) {
	if c.table == nil {
		o.Read(func(t *Table, failure error) {
			// A repair that has lost the header writes version 1, so that number identifies no contents.
			if failure == nil && t.Version > 1 {
				c.table = t
			}
			err = failure
		})
		return err
	}
	r := &reading{Object: o, table: c.table, changesOnly: true}
	r.done = func(_ *Table, failure error) { err = failure }
	r.next()
	if errors.Is(err, ErrRewritten) {
		c.table = nil
	}
	return err
}

// Take ends the copy, and returns the table for a rank, or nil if none was read. The reads of o must fence
// the rank's previous holder.
func (c *Copy) Take(o Object) (*Table, error) {
	if c.table == nil {
		return nil, nil
	}
	if err := c.Refresh(o); err != nil {
		return nil, err
	}
	t := c.table
	c.table = nil
	// These change without a new version, so they were not followed.
	t.Schedules, t.tally.schedules, t.Clones, t.TermsFrom = nil, nil, nil, 0
	t.tally.scheduled = nil
	if o.RowsOnly {
		return t, nil
	}
	if err := o.readKeys(t, schedulePrefix, termsPrefix); err != nil {
		return nil, err
	}
	return t, o.readKeys(t, termsPrefix+lastKey, lastKey)
}

// lastKey sorts after every key, and after every key's suffix.
const lastKey = "\xff"

// readKeys decodes the keys between two others.
func (o Object) readKeys(t *Table, from, to string) error {
	op := wire.ObjOp{Kind: wire.ObjOmapRange, From: from, Max: wire.MaxSnapPage}
	for {
		var page wire.ObjResult
		var failed uint32
		o.Store.Do(0, o.ID(), []wire.ObjOp{op}, func(errno uint32, res []wire.ObjResult) {
			failed = errno
			if errno == 0 {
				page = res[0]
			}
		})
		if failed != 0 {
			return fmt.Errorf("read the snapshot table: errno %d", failed)
		}
		for _, kv := range page.Pairs {
			if kv.Key >= to {
				return nil
			}
			if err := t.decode(kv); err != nil {
				return fmt.Errorf("snapshot table, key %q: %w", kv.Key, err)
			}
			op.From = kv.Key
		}
		if !page.More {
			return nil
		}
	}
}
