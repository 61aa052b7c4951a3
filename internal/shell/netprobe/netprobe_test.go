package netprobe

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// leader keeps the last report, and answers with a plan.
type leader struct {
	report atomic.Pointer[wire.ProbeReport]
	plan   atomic.Pointer[wire.ProbePlan]
}

func (l *leader) Call(_ context.Context, m wire.Message) (wire.Message, error) {
	l.report.Store(m.(*wire.ProbeReport))
	return l.plan.Load(), nil
}

func (l *leader) linksAfter(d time.Duration) []wire.LinkState {
	time.Sleep(d)
	synctest.Wait()
	return l.report.Load().Links
}

func TestAPeerIsSilentUnlessThatInstanceAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := msgr.NewMemory()
		peer := wire.ProbeTarget{Instance: wire.Instance{Kind: wire.KindOSD, Nonce: 1}, Addr: "mem:osd"}
		serve := func(i wire.Instance) *msgr.Server {
			listener, err := network.Listen(peer.Addr)
			if err != nil {
				t.Fatal(err)
			}
			refuse := func(*msgr.Conn) msgr.Handler { return nil }
			return msgr.ServeWith(listener, msgr.Peer{Instance: i}, Accept(refuse), msgr.Options{Features: wire.FeatureProbe})
		}
		l := &leader{}
		l.plan.Store(&wire.ProbePlan{Targets: []wire.ProbeTarget{peer}})
		go Run(t.Context(), Config{Net: network, Monitors: l})

		stranger := serve(wire.Instance{Kind: wire.KindOSD, Nonce: 2})
		if links := l.linksAfter(5 * time.Second); len(links) != 1 || links[0].SilentMs != 5000 {
			t.Errorf("with another instance at the address: %+v", links)
		}
		stranger.Close()
		defer serve(peer.Instance).Close()
		if links := l.linksAfter(2 * connectionLasts); len(links) != 1 || links[0].SilentMs != 0 {
			t.Errorf("while it answers: %+v", links)
		}
		l.plan.Store(&wire.ProbePlan{})
		if links := l.linksAfter(3 * time.Second); len(links) != 1 {
			t.Error("the first plans of a new leader end the probes")
		}
		if links := l.linksAfter(3 * time.Second); len(links) != 0 {
			t.Errorf("it is probed without a plan: %+v", links)
		}
	})
}

type counts struct{ sent, lost, ms uint32 }

func (c *counts) StreamStats() (msgr.StreamStats, bool) {
	return msgr.StreamStats{Sent: c.sent, Lost: c.lost, RoundTrip: time.Duration(c.ms) * time.Millisecond}, true
}

func TestHistoryCountsWhatIsRecent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h History
		stream := &counts{100, 5, 1}
		h.Add(stream)
		time.Sleep(2 * window)
		for _, next := range []counts{{110, 7, 201}, {120, 6, 300}, {130, 7, 250}} { // one segment turns out to be only late
			*stream = next
			h.Add(stream)
		}
		h.Add(&counts{10, 1, 1000})
		if got, want := h.State(), (wire.LinkState{Sent: 40, Lost: 3, Losses: 2, DelayMs: 200}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func TestAPortRemembersItsPeakForAboutADay(t *testing.T) {
	var m portMeter
	counts := portCounts{at: time.Unix(1, 0)}
	after := func(d time.Duration, received, sent uint64) wire.PortState {
		counts.at = counts.at.Add(d)
		counts.received += received
		counts.sent += sent
		counts.probes += 2
		return m.add(counts)
	}
	after(0, 1e9, 1e9)
	if got, want := after(2*time.Second, 200, 600), (wire.PortState{BytesPerSecond: 300, PeakBytesPerSecond: 300, ProbeBytesPerSecond: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for _, want := range []uint64{300, 0} {
		if got := after(peakPeriod+time.Second, 0, 0).PeakBytesPerSecond; got != want {
			t.Errorf("the peak is %d, want %d", got, want)
		}
	}
}
