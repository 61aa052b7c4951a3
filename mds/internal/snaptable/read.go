package snaptable

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

// changesPerRead is how many versions one request can advance.
const changesPerRead = 32

// Read reads the current version. Each page comes with the changes since the page before, so a table
// that keeps changing is still read only once.
func (o Object) Read(done func(*Table, error)) {
	r := &reading{Object: o, table: &Table{}, after: headerKey, scanning: true, done: done}
	r.next()
}

// Update brings a table up to date. It reads all of it only if the object lacks the changes since.
func (o Object) Update(t *Table, done func(error)) {
	r := &reading{Object: o, table: t, scanning: t.Version == 0, after: headerKey}
	if r.scanning {
		r.table = &Table{}
	}
	r.done = func(read *Table, err error) {
		if err == nil && read != t {
			t.Adopt(read)
		}
		done(err)
	}
	r.next()
}

// reading is a read in progress.
type reading struct {
	Object
	table    *Table
	scanning bool // pages remain, after this key:
	after    string
	done     func(*Table, error)

	changesOnly bool // fail with ErrRewritten instead of starting over
}

func (r *reading) next() {
	keys := []string{headerKey}
	for v := r.table.Version + 1; r.table.Version != 0 && len(keys) <= changesPerRead; v++ {
		keys = append(keys, keyOf(changePrefix, v))
	}
	ops := []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: keys}}
	if r.scanning {
		ops = append(ops, wire.ObjOp{Kind: wire.ObjOmapRange, From: r.after, Max: wire.MaxSnapPage})
	}
	r.Store.Do(0, r.ID(), ops, func(errno uint32, res []wire.ObjResult) {
		switch errno {
		case 0:
			r.take(res)
		case objio.NotFound:
			if r.changesOnly {
				r.done(nil, ErrRewritten)
				return
			}
			r.done(r.table, nil)
		default:
			r.done(nil, fmt.Errorf("read the snapshot table: errno %d", errno))
		}
	})
}

func (r *reading) take(res []wire.ObjResult) {
	stored, followed, err := r.follow(res[0].Pairs)
	if err == nil && r.changesOnly && (!followed || stored.Version < r.table.Version) {
		err = ErrRewritten
	}
	if err == nil && !followed { // version 0.3.0 has written it, or the reader has been too slow
		r.Read(r.done)
		return
	}
	if err == nil && r.scanning {
		err = r.takePage(res[1])
	}
	switch {
	case err != nil:
		r.done(nil, err)
	case r.scanning || r.table.Version < stored.Version:
		r.next()
	default:
		r.done(r.table, nil)
	}
}

// follow applies the changes among pairs. It reports false if the next one is missing.
func (r *reading) follow(pairs []wire.KV) (stored Header, followed bool, _ error) {
	t, values := r.table, map[string][]byte{}
	for _, kv := range pairs {
		values[kv.Key] = kv.Val
	}
	if value, has := values[headerKey]; has {
		if err := wire.Unmarshal(value, &stored); err != nil {
			return stored, false, fmt.Errorf("snapshot table, key %q: %w", headerKey, err)
		}
	}
	if t.Version == 0 {
		t.Header = stored
	}
	for followed = t.Version >= stored.Version; t.Version < stored.Version; followed = true {
		var change changeRecord
		if wire.Unmarshal(values[keyOf(changePrefix, t.Version+1)], &change) != nil {
			break
		}
		t.Apply(change.Rows)
	}
	if t.Version == stored.Version { // a rank 0 that starts from this table must not use an id again
		t.Last = max(t.Last, stored.Last)
	}
	return stored, followed, nil
}

func (r *reading) takePage(page wire.ObjResult) error {
	r.scanning = page.More
	for _, kv := range page.Pairs {
		if r.RowsOnly && kv.Key >= schedulePrefix {
			r.scanning = false
			break
		}
		if err := r.table.decode(kv); err != nil {
			return fmt.Errorf("snapshot table, key %q: %w", kv.Key, err)
		}
		r.after = kv.Key
	}
	return nil
}

func decodeAs[T any](kv wire.KV, use func(T)) error {
	var value T
	err := wire.Unmarshal(kv.Val, &value)
	if err == nil {
		use(value)
	}
	return err
}

// decode takes one key. Version 0.3.0 leaves the terms and clones of what it removes, which are ignored.
func (t *Table) decode(kv wire.KV) error {
	switch {
	case kv.Key == headerKey:
		return wire.Unmarshal(kv.Val, &t.Header)
	case kv.Key == lostKey:
		return decodeAs(kv, func(h Header) { t.LostUpTo = h.Last })
	case kv.Key == termsFromKey:
		return decodeAs(kv, func(h Header) { t.TermsFrom = h.Last })
	case strings.HasPrefix(kv.Key, rowPrefix):
		return decodeAs(kv, t.put)
	case strings.HasPrefix(kv.Key, schedulePrefix):
		return decodeAs(kv, t.SetSchedule)
	case strings.HasPrefix(kv.Key, termsPrefix):
		return decodeAs(kv, t.setTerms)
	case strings.HasPrefix(kv.Key, scheduleTermsPrefix):
		return decodeAs(kv, t.setScheduleTerms)
	case strings.HasPrefix(kv.Key, clonesPrefix):
		return decodeAs(kv, t.SetClones)
	}
	return nil
}

func (t *Table) setTerms(r termsRecord) {
	if old := t.Get(wire.SnapID(r.Of)); old != nil {
		row := *old
		row.Terms = &r.Terms
		t.put(row)
	}
}

func (t *Table) setScheduleTerms(r termsRecord) {
	if s, exists := t.Schedules[wire.Ino(r.Of)]; exists {
		s.SetTerms(r.Terms)
		s.Paused = r.Paused
		t.SetSchedule(s)
	}
}
