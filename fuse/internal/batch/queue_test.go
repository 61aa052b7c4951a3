package batch

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/internal/base/batchio"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

const smallBytes = 64 << 10

var plenty = make([]byte, batchio.MaxResultBytes+256)

func init() {
	for i := range plenty {
		plenty[i] = byte(i * 7)
	}
}

func contents(it batchio.Item) []byte { return plenty[it.Offset : it.Offset+it.Length] }

// slowSource takes a random time, so that items end out of order.
func slowSource(t *testing.T) Source {
	rng := seeds.Rand(t)
	return func(it batchio.Item, reserve func(int) bool) Result {
		time.Sleep(time.Duration(rng.Int64N(int64(time.Millisecond))))
		if !reserve(int(it.Length)) {
			return Result{Result: batchio.Result{Errno: syscall.EDOM}} // must never be delivered
		}
		time.Sleep(time.Duration(rng.Int64N(int64(time.Millisecond))))
		data := bytes.Clone(contents(it)[:min(it.Length, smallBytes)])
		if it.Length > smallBytes { // copies of those would take too much memory
			return Result{Result: batchio.Result{Data: contents(it)}}
		}
		return Result{batchio.Result{Data: data}, func() { clear(data) }}
	}
}

func itemsOf(n int, size func() uint64) (items []batchio.Item) {
	for i := range n {
		items = append(items, batchio.Item{Path: "f", Offset: uint64(i % 256), Length: size()})
	}
	return items
}

func largest() uint64 { return batchio.MaxResultBytes }

func patiently(over <-chan struct{}) error {
	<-over
	return nil
}

// stream reads a queue in pieces of random sizes.
type stream struct {
	*Queue
	rng *rand.Rand
}

func (s stream) Read(b []byte) (int, error) {
	n, err := s.Queue.Read(b[:1+s.rng.IntN(len(b))], patiently)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func submit(t *testing.T, budget *Budget, uid uint32, items []batchio.Item, source Source) *Queue {
	t.Helper()
	q := NewQueue(budget)
	if err := q.Submit(uid, items, source); err != nil {
		t.Fatal(err)
	}
	return q
}

// drain checks the results, and counts the declined ones.
func drain(t *testing.T, q *Queue, items []batchio.Item) (declined int) {
	t.Helper()
	results := stream{q, seeds.Rand(t)}
	for i, it := range items {
		switch r, err := batchio.ReadResult(results); {
		case err == nil && r.Errno == batchio.Declined:
			declined++
		case err != nil || r.Errno != 0 || !bytes.Equal(r.Data, contents(it)):
			t.Fatalf("item %d: %d of %d bytes, errno %d, %v", i, len(r.Data), it.Length, r.Errno, err)
		}
	}
	if _, err := batchio.ReadResult(results); err != io.EOF {
		t.Errorf("after the last result: %v", err)
	}
	return declined
}

func TestResultsComeInOrderWhateverTheirSizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var budget Budget
		rng := seeds.Rand(t)
		items := itemsOf(300, func() uint64 { return rng.Uint64N(1 << rng.IntN(23)) })
		q := submit(t, &budget, 1, items[:100], slowSource(t))
		if err := q.Submit(2, items[100:], slowSource(t)); err != nil {
			t.Fatal(err)
		}
		if n := drain(t, q, items); n != 0 || budget.Used() != 0 || len(budget.ofUser) != 0 {
			t.Errorf("%d items were declined, and %d bytes stay", n, budget.Used())
		}
	})
}

func TestItemsWaitTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		items, began := itemsOf(4*maxWorkers, func() uint64 { return 0 }), time.Now()
		drain(t, submit(t, &Budget{}, 1, items, func(batchio.Item, func(int) bool) Result {
			time.Sleep(time.Second)
			return Result{}
		}), items)
		if took := time.Since(began); took != 4*time.Second {
			t.Errorf("they took %v", took)
		}
	})
}

func TestProgramsThatStopReadingHoldUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var budget Budget
		var stalled []*Queue
		stall := func(uid uint32, queues int) {
			for range queues {
				q := NewQueue(&budget)
				if err := q.Submit(uid, itemsOf(20, largest), slowSource(t)); err != nil && !errors.Is(err, syscall.ENOBUFS) {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				synctest.Wait()
				stalled = append(stalled, q)
			}
		}
		stall(1, 1)
		if used := budget.Used(); used < queueBytes/2 || used > queueBytes+batchio.MaxResultBytes+20*(entryBytes+1) || stalled[0].workers > 0 {
			t.Errorf("one queue keeps %d bytes and %d workers", used, stalled[0].workers)
		}
		stall(1, 100)
		items := itemsOf(6, largest)
		if n := drain(t, submit(t, &budget, 2, items, slowSource(t)), items); n > 0 || budget.Used() > userBytes {
			t.Errorf("one user keeps %d bytes, and %d items of another are declined", budget.Used(), n)
		}
		if n := drain(t, submit(t, &budget, 1, items, slowSource(t)), items); n != len(items) {
			t.Errorf("only %d further items of that user are declined", n)
		}
		for uid := range uint32(6) {
			stall(10+uid, 100)
		}
		if budget.Used() > mountBytes {
			t.Errorf("all users keep %d bytes", budget.Used())
		}
		for _, q := range stalled {
			q.Close()
		}
		if budget.Used() != 0 {
			t.Errorf("%d bytes stay", budget.Used())
		}
	})
}

func TestCloseEndsTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var budget Budget
		var begun atomic.Int32
		q := NewQueue(&budget)
		hung := func(_ batchio.Item, reserve func(int) bool) Result {
			begun.Add(1)
			<-q.Closed()
			reserve(1 << 20)
			return Result{}
		}
		if err := q.Submit(1, itemsOf(batchio.MaxQueued, largest), hung); err != nil {
			t.Fatal(err)
		}
		if err := q.Submit(1, itemsOf(1, largest), hung); !errors.Is(err, syscall.ENOBUFS) {
			t.Errorf("one item too many: %v", err)
		}
		_, err := q.Read(make([]byte, 1), func(<-chan struct{}) error {
			if _, err := q.Read(make([]byte, 1), patiently); !errors.Is(err, syscall.EBUSY) {
				t.Errorf("a second read: %v", err)
			}
			return syscall.EINTR
		})
		synctest.Wait()
		q.Close()
		synctest.Wait()
		if !errors.Is(err, syscall.EINTR) || begun.Load() != maxWorkers || budget.Used() != 0 {
			t.Errorf("the read gave %v, %d items began, and %d bytes stay", err, begun.Load(), budget.Used())
		}
	})
}
