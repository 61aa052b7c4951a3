package audit

import (
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// world is a journal that is durable at once, and OSDs that answer when they are told to.
type world struct {
	t       *testing.T
	log     *Log
	end     journal.Pos
	segment []*record.Entry
	objects map[string][]byte
	pending []func()
}

func (w *world) End() journal.Pos                     { return w.end }
func (w *world) Durable() journal.Pos                 { return w.end }
func (w *world) WhenDurable(_ journal.Pos, fn func()) { fn() }
func (w *world) Full() bool                           { return false }
func (w *world) Draining() bool                       { return true }
func (w *world) ExpireSoon()                          {}

func (w *world) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	data, exists := w.objects[obj.Name]
	var errno uint32
	if last := ops[len(ops)-1]; last.Kind.Mutates() {
		w.objects[obj.Name] = slices.Concat(data[:last.Off], last.Data)
	} else if !exists {
		errno = objio.NotFound
	}
	w.pending = append(w.pending, func() { done(errno, []wire.ObjResult{{Data: data}}) })
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, end: 1, objects: map[string][]byte{}}
	w.failOver()
	return w
}

// failOver replays the last segment, and begins a new one.
func (w *world) failOver() {
	w.log = NewLog(&env.Env{Now: 1}, w, w, 1)
	w.pending = nil
	for _, e := range w.segment {
		if err := w.log.Replay(e); err != nil {
			w.t.Fatal(err)
		}
	}
	w.segment = []*record.Entry{{Tables: &record.Tables{Parts: w.log.HeadRows()}}}
}

func (w *world) add(n int, uncertain bool) {
	for range n {
		row := w.log.add(auditlog.Record{Uncertain: uncertain, Detail: strings.Repeat("x", 32<<10)})
		w.segment = append(w.segment, &record.Entry{Parts: []record.Transaction{row}})
		w.end++
	}
}

func (w *world) answer(operations int) {
	w.log.Run()
	for ; operations > 0 && len(w.pending) > 0; operations-- {
		done := w.pending[0]
		w.pending = w.pending[1:]
		done()
		w.log.Run()
	}
}

// stored returns the counts of all records, once the log is at rest.
func (w *world) stored() (counts []uint64) {
	w.answer(100)
	for chunk := range uint64(len(w.objects)) {
		for b := w.objects[auditlog.ChunkObject(0, chunk)]; len(b) > 0; {
			r, size, err := auditlog.Next(b)
			if err != nil {
				w.t.Fatal(err)
			}
			counts = append(counts, r.Count)
			b = b[size:]
		}
	}
	return counts
}

func TestEachRecordIsStoredOnceWhereverTheRankFails(t *testing.T) {
	for answered := range 6 {
		w := newWorld(t)
		w.add(100, false) // two chunks
		w.answer(answered)
		w.failOver()
		w.failOver() // the entries have expired
		w.add(1, false)
		if got := w.stored(); len(got) != 101 || got[100] != 101 || !slices.IsSorted(got) {
			t.Errorf("after %d answers: %v", answered, got)
		}
	}
}

func TestAFullBacklogLeavesAHoleInTheCounts(t *testing.T) {
	w := newWorld(t)
	w.add(300, false)
	w.answer(0)
	w.log.env.Now += 2 * stalledNs
	status := w.log.Status()
	w.failOver()
	w.answer(100)
	w.add(1, false)
	if got := w.stored(); status.Problem == "" || status.Dropped == 0 || len(got)+int(status.Dropped) != 301 || got[len(got)-1] != 301 {
		t.Errorf("%+v, and %v are stored", status, got)
	}
}

func TestUncertainRecordsAreStoredOnlyIfAnythingIsAudited(t *testing.T) {
	w := newWorld(t)
	w.add(1, true)
	if got := w.stored(); len(got)+len(w.objects) > 0 || w.log.HeadRows() != nil {
		t.Errorf("a file system without an audit has %d objects of it", len(w.objects))
	}
	w.objects[auditlog.Marker] = nil
	w.add(1, true)
	if got := w.stored(); !slices.Equal(got, []uint64{0}) {
		t.Errorf("stored: %v", got)
	}
}
