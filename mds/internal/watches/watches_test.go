package watches

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

type scene struct {
	*ranktest.Fixture
	service *Service
	client  *sessions.Session
	dir     *cache.Inode
}

func newScene() scene {
	f := ranktest.New(0)
	s := scene{f, New(f.Pipeline, nil), f.Client(1), f.Add(f.Root, "d", record.ModeDir)}
	s.Send(s.client, wire.Request{Op: wire.OpWatch, Ino: s.dir.Ino()})
	s.Sent = nil
	return s
}

func (s scene) create(name string) {
	e := s.Updates.Begin()
	e.NoteName(wire.ChangeCreated, s.Add(s.dir, name, record.ModeReg).Primary())
	s.service.Note(e)
	s.Updates.Submit(e)
	s.Env.Now += collectNs
	s.service.Run()
}

func (s scene) ended() bool {
	return slices.ContainsFunc(s.Sent, func(m wire.Message) bool { return slices.Contains(m.(*wire.WatchNotice).Ended, s.dir.Ino()) })
}

func TestAChangeIsSentOnceItIsDurable(t *testing.T) {
	s := newScene()
	s.create("f")
	if len(s.Sent)+s.client.Queued() > 0 {
		t.Error("the notice has left early, or delays the session's other messages")
	}
	s.Flush()
	if len(s.Sent) != 1 {
		t.Errorf("sent: %v", s.Sent)
	}
}

func TestASilentSubscriberGetsAGap(t *testing.T) {
	s := newScene()
	for i := range maxQueuedBytes/(64<<10) + 2 {
		s.create(fmt.Sprintf("%065536d", i))
		s.Flush()
	}
	if len(s.Sent) != 1 || s.service.Counts().Subscriptions != 0 {
		t.Fatalf("%d notices, %+v", len(s.Sent), s.service.Counts())
	}
	s.service.OnUpdate(s.client, &wire.WatchUpdate{Ack: true})
	if !s.ended() {
		t.Error("the client is not told")
	}
}

func TestAnyExportEndsTheSubscriptionsOfUncachedInodes(t *testing.T) {
	s := newScene()
	for _, cached := range []bool{true, false} {
		if !cached {
			s.Cache.Hide(s.dir)
		}
		s.service.Dropped(s.dir.Ino())
		s.service.Note(&update.Entry{Update: record.Update{Moves: []record.Subtree{{Ino: 7, Name: "x", State: record.Exported}}}})
		s.service.Run()
		if s.ended() == cached {
			t.Errorf("cached: %v, ended: %v", cached, s.ended())
		}
	}
}
