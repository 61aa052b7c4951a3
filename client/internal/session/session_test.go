package session

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/wire"
)

func TestSkewIsWhatDelayCannotExplain(t *testing.T) {
	for _, c := range []struct{ readingAge, roundTrip, want time.Duration }{
		{0, 0, 0},
		{9 * time.Second, 10 * time.Second, 0},
		{time.Hour, time.Second, time.Hour - time.Second},
		{-time.Hour, time.Second, -time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			var k Clock
			k.observe(wire.TimeOf(time.Now().Add(-c.readingAge)), 0, int64(c.roundTrip))
			if k.skew != c.want {
				t.Errorf("%+v: the skew is %v", c, k.skew)
			}
		})
	}
}

type recordingLink struct{ sent []wire.Message }

func (l *recordingLink) Send(_ uint64, m wire.Message) error {
	l.sent = append(l.sent, m)
	return nil
}
func (*recordingLink) Flush() {}
func (*recordingLink) Close() {}

type emptyCache struct{ Cache }

func (emptyCache) Opened(*Session, *wire.SessionOpened) {}
func (emptyCache) Wake(bool)                            {}

func newSession(state sessiontable.ClientState) (*Session, *recordingLink) {
	env, link := op.NewEnv(zerolog.Nop(), func() int64 { return 0 }), &recordingLink{}
	return &Session{Rank: 1, state: state, set: &Set{Env: env, Cache: emptyCache{}}, env: env, link: link}, link
}

// An export can begin a session just before Close, which would then wait for its end in vain.
func TestSessionThatOpensDuringCloseIsClosed(t *testing.T) {
	s, link := newSession(sessiontable.ClientOpening)
	s.set.Closing = true
	s.onOpened(nil, &wire.SessionOpened{})
	s.Flush()
	if len(link.sent) != 1 || link.sent[0].WireType() != wire.TSessionClose {
		t.Errorf("sent %v", link.sent)
	}
}

// An older rank drops the condition from an OpUnlink, and may take over at any time.
func TestConditionalUnlinkIsNeverSentAsUnlink(t *testing.T) {
	r := &wire.Request{Op: wire.OpUnlink, Expect: &wire.Expect{Unused: &wire.Unused{}}}
	for flags, want := range map[wire.ReqFlags]wire.Op{
		0: wire.OpUnlinkUnused, wire.ReqRetry: wire.OpUnlinkUnused, wire.ReqReplay: wire.OpUnlink,
	} {
		s, link := newSession(sessiontable.ClientOpen)
		s.resendRequest(r, flags)
		s.Flush()
		if got := link.sent[0].(*wire.Request).Op; got != want || r.Op != wire.OpUnlink {
			t.Errorf("flags %d: sent as %v, kept as %v", flags, got, r.Op)
		}
	}
}

// A safe watermark covers all lower tids, so none of them may reach the rank after a higher one.
func TestConcurrentSendersKeepTidsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, link := newSession(sessiontable.ClientOpen)
		for range 8 {
			go func() {
				for range 100 {
					s.Start(&Call{Req: &wire.Request{Op: wire.OpSetattr, Release: []wire.CapUpdate{{Dirty: caps.FileWr}}}})
					s.Flush()
				}
			}()
		}
		synctest.Wait()
		for i, m := range link.sent {
			if r := m.(*wire.Request); r.Release[0].FlushTid != wire.Tid(2*i+1) || r.Tid != wire.Tid(2*i+2) {
				t.Fatalf("message %d has the tids %d and %d", i, r.Release[0].FlushTid, r.Tid)
			}
		}
		if len(link.sent) != 800 {
			t.Errorf("%d of 800 requests were sent", len(link.sent))
		}
	})
}
