package objio

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) {
	lock.Check()
	m.Run()
}

func TestSpansFollowTheLayout(t *testing.T) {
	plain, striped := wire.PlainLayout(0, 100), wire.Layout{ObjectSize: 100, StripeUnit: 10, StripeCount: 2}
	span := func(index, off, end, at uint64) Span { return Span{extent.Between(off, end), index, at} }
	for _, c := range []struct {
		layout wire.Layout
		r      extent.Range
		want   []Span
	}{
		{plain, extent.Between(5, 5), nil},
		{plain, extent.Between(100, 200), []Span{span(1, 0, 100, 0)}},
		{plain, extent.Between(90, 205), []Span{span(0, 90, 100, 0), span(1, 0, 100, 10), span(2, 0, 5, 110)}},
		{striped, extent.Between(5, 25), []Span{span(0, 5, 10, 0), span(1, 0, 10, 5), span(0, 10, 15, 15)}},
	} {
		if got := slices.Collect(Spans(c.layout, c.r)); !slices.Equal(got, c.want) {
			t.Errorf("%v of %+v: got %v, want %v", c.r, c.layout, got, c.want)
		}
	}
}

// osds runs a function for each operation.
type osds struct {
	Objects
	submit func(obj wire.ObjectID, barrier wire.Epoch, done Done)
}

func (s osds) Submit(obj wire.ObjectID, _ []wire.ObjOp, barrier wire.Epoch, done Done) {
	s.submit(obj, barrier, done)
}

// call addresses the objects "a" and "b".
func call(k *op.Caller, submit func(wire.ObjectID, wire.Epoch, Done)) (*Batch, error) {
	s := &Store{Barrier: func() wire.Epoch { return 9 }}
	s.Use(osds{submit: submit})
	o := op.NewEnv(zerolog.Nop(), nil).Begin(k)
	defer o.End()
	return s.Call(o, 7, []Request{{Object: wire.ObjectID{Name: "a"}}, {Object: wire.ObjectID{Name: "b"}}})
}

func TestOutcomeOfACall(t *testing.T) {
	for _, c := range []struct {
		errno     syscall.Errno
		err, want error
	}{
		{syscall.ENOENT, nil, nil}, // a hole
		{syscall.ENOSPC, nil, syscall.ENOSPC},
		{0, objecter.ErrBlocklisted, ErrObject},
		{0, objecter.ErrBlocklisted, objecter.ErrBlocklisted},
	} {
		b, err := call(nil, func(obj wire.ObjectID, barrier wire.Epoch, done Done) {
			if res := []wire.ObjResult{{Size: uint64(barrier)}}; obj.Name == "a" {
				done(uint32(c.errno), res, c.err)
			} else {
				done(0, res, nil)
			}
		})
		if !errors.Is(err, c.want) || b.Failed() != (c.want != nil) {
			t.Errorf("%+v: got %v", c, err)
		} else if err == nil && (b.Results[0] != nil || b.Results[1][0].Size != 9) {
			t.Errorf("%+v: results %+v", c, b.Results)
		}
	}
}

// Whoever keeps Fw for a killed writer goes by the batch.
func TestBatchOutlivesAKilledCaller(t *testing.T) {
	cancel := make(chan struct{})
	close(cancel)
	var pending []Done
	b, err := call(&op.Caller{Cancel: cancel}, func(_ wire.ObjectID, _ wire.Epoch, done Done) { pending = append(pending, done) })
	pending[0](0, nil, nil)
	if err != op.ErrInterrupted || op.Fired(b.Done) {
		t.Fatalf("error %v, ended: %v", err, op.Fired(b.Done))
	}
	pending[1](0, nil, nil)
	if !op.Fired(b.Done) || b.Failed() {
		t.Error("the batch has not ended well")
	}
}

func TestObjectsWithoutReservationsGrantEverything(t *testing.T) {
	var s Store
	s.Use(osds{})
	if state, _ := s.Space(wire.ObjectID{}, 1<<40, 0); state != objecter.SpaceGranted || s.Metered {
		t.Errorf("state %v, metered: %v", state, s.Metered)
	}
}
