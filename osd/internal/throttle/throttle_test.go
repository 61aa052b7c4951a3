package throttle

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

const mib = 1 << 20

// One window follows a device whose speed changes, and always holds about TargetNs of its work.
func TestWindowFollowsTheDevice(t *testing.T) {
	w := NewWindow(Limits{Min: mib, Initial: 8 * mib, Max: 1024 * mib})
	var now int64
	var began []int64
	for _, mibPerSecond := range []int64{25, 1000, 10, 150} {
		for range 5000 {
			for w.HasRoom() {
				w.Begin(mib)
				began = append(began, now)
			}
			now += 1e9 / mibPerSecond
			w.End(mib, now-began[0])
			began = began[1:]
		}
		if ns := int64(w.Size()) * 1e9 / (mibPerSecond * mib); ns < TargetNs/2 || ns > 2*TargetNs {
			t.Errorf("at %d MiB/s the window holds %d ms", mibPerSecond, ns/1e6)
		}
	}
}

// scene is a gate with room for one write on each OSD.
type scene struct {
	*Gate[string]
	woken []string
}

func newScene() *scene { return &scene{Gate: NewGate[string](Limits{mib, mib, mib})} }

func (s *scene) write(from string, osds ...wire.OSDID) *Ticket[string] {
	return s.Request(from, 4*mib, osds, 0, func() { s.woken = append(s.woken, from) })
}

func (s *scene) store(t *Ticket[string], osd wire.OSDID) {
	t.Stored(osd, 0)
	s.Dispatch(0)
}

func TestSendersTakeTurns(t *testing.T) {
	s := newScene()
	a1, a2, a3, b := s.write("a", 0), s.write("a", 0), s.write("a", 0), s.write("b", 0)
	for _, ticket := range []*Ticket[string]{a1, a2, b, a3} {
		s.store(ticket, 0)
	}
	if !slices.Equal(s.woken, []string{"a", "b", "a"}) || len(s.senders) != 0 || s.WaitingBytes() != 0 {
		t.Errorf("admitted %v; %d senders and %d bytes are left", s.woken, len(s.senders), s.WaitingBytes())
	}
}

func TestStuckOSDDelaysOnlyItsWrites(t *testing.T) {
	s := newScene()
	first, stuck, other := s.write("a", 0, 1), s.write("a", 0, 1), s.write("a", 0, 2)
	s.store(first, 0)
	if !other.Admitted() || !slices.Equal(stuck.Awaited(), []wire.OSDID{1}) {
		t.Errorf("the other write is admitted: %v; the stuck one awaits %v", other.Admitted(), stuck.Awaited())
	}
}

func TestWriteToTwoBusyOSDsDoesNotStarve(t *testing.T) {
	s := newScene()
	a, b, both := s.write("a", 0), s.write("b", 1), s.write("both", 0, 1)
	s.write("a", 0)
	s.write("b", 1)
	s.store(a, 0)
	s.store(b, 1)
	if !both.Admitted() {
		t.Errorf("admitted only %v", s.woken)
	}
}

func TestLoneLightWritePasses(t *testing.T) {
	s := newScene()
	s.write("a", 0)
	for i, want := range []bool{true, false} {
		if got := s.Request("b", lightBytes, []wire.OSDID{0}, 0, nil).Admitted(); got != want {
			t.Errorf("write %d is admitted: %v", i, got)
		}
	}
}
