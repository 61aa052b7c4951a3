package issuer_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

const second = int64(1e9)

type fixture struct {
	*ranktest.Fixture
	issuer.Host
	file   *cache.Inode
	client *sessions.Session
}

func (*fixture) Permitted(_ *sessions.Session, _ *cache.Inode, b caps.Bits) caps.Bits { return b }
func (*fixture) Intercept(*sessions.Session, *wire.CapUpdate) bool                    { return false }
func (*fixture) Resized(*cache.Inode, uint64)                                         {}
func (*fixture) Released(*cache.Inode)                                                {}
func (*fixture) Answered(int64)                                                       {}
func (*fixture) ProbeSize(_ *cache.Inode, limit uint64, done func(uint64))            { done(limit / 2) }

type transport struct{ sessions.Host }

func (transport) Blocklist(wire.Instance, string) {}
func (transport) Hangup(uint64)                   {}

// noLocks stands for the file locks of sessions that have none.
type noLocks struct{}

func (noLocks) Delays(*sessions.Session) bool                      { return false }
func (noLocks) KeepPlaces(*sessions.Session, []wire.Tid)           {}
func (noLocks) Resumed(*sessions.Session)                          {}
func (noLocks) LockedBy(*sessions.Session, int) ([]wire.Ino, bool) { return nil, false }
func (noLocks) DropAll(*sessions.Session, journal.Pos)             {}

// open returns a fixture whose client has opened a file. R is 100 s, and silence takes 202 s.
func open(want caps.Bits) *fixture {
	f := &fixture{Fixture: ranktest.New(0)}
	f.Host, f.Caps.Host, f.Sessions.Host = f.Caps.Host, f, transport{}
	f.Sessions.Caps, f.Sessions.Locks = f.Caps, noLocks{}
	f.Sessions.Times = sessions.Times{Validity: 150 * second, Revoke: 100 * second}
	f.file, f.client = f.Add(f.Root, "f", record.ModeReg), f.Client(1)
	f.Caps.Stat(f.file, f.client, wire.MaskAll, want)
	f.Flush()
	return f
}

// xlock sends another client's request that needs l.
func (f *fixture) xlock(l *locker.Lock) func() *wire.Reply {
	f.Register(wire.OpGetattr, request.Steps(func(q *request.Request) errno.Code {
		q.Locks.X(l)
		return errno.OK
	}, func(q *request.Request) errno.Code { return q.Reply(&wire.Reply{Tid: q.Tid}) }))
	return f.Send(f.Client(2), wire.Request{Op: wire.OpGetattr})
}

func (f *fixture) answer(m wire.CapUpdate) {
	rec := f.file.Caps.Get(1)
	m.Ino, m.CapID, m.Seq, m.Retained = f.file.Ino(), rec.ID, rec.Seq, rec.Pending
	f.Caps.OnUpdate(f.client, &m)
}

func TestEveryRevokeEnds(t *testing.T) {
	for want, c := range map[string]struct {
		writer, renews, answers, lags bool
		pgDownUntil, storesUntil      int64
	}{
		"repeat@50 free@50":                         {writer: true, answers: true},
		"repeat@50 free@202":                        {},
		"repeat@50 evict@100":                       {writer: true},
		"repeat@50 evict@100 free@302":              {renews: true},
		"repeat@50 repeat@150 evict@200 free@402":   {renews: true, lags: true},
		"repeat@50 evict@547 free@749":              {renews: true, pgDownUntil: 500},
		"repeat@50 repeat@150 repeat@250 evict@300": {writer: true, renews: true, storesUntil: 200},
	} {
		f := open(map[bool]caps.Bits{true: caps.FileWr}[c.writer])
		f.Env.OSDMap = &clustermap.OSDMap{PGs: map[wire.PGID]clustermap.PGConfig{{}: {Primary: wire.NoOSD}}}
		reply := f.xlock(&f.file.Lock[cache.LockFile])
		if c.lags { // this entry takes until the first tick
			f.Updates.Submit(f.Updates.Begin())
			f.Log.Lagged(0)
		}
		var log []string
		for reply() == nil && f.Env.Timers.Next() != 0 && f.Env.Now < 1000*second {
			f.Env.Now = f.Env.Timers.Next()
			at, repeats, alive := f.Env.Now/second, f.Caps.Stats().Repeats, f.client.Alive()
			if c.renews && alive {
				f.client.LastRenew = f.Env.Now
			}
			if at > c.pgDownUntil {
				f.Env.OSDMap = nil
			}
			f.Env.Timers.Tick(f.Env.Now)
			f.Sessions.Tick()
			f.Caps.Tick()
			if f.Caps.Stats().Repeats > repeats {
				log = append(log, fmt.Sprint("repeat@", at))
				if c.answers {
					f.answer(wire.CapUpdate{})
				} else if c.pgDownUntil > 0 {
					f.Caps.Revokes.OnBusy(f.client, &wire.CapBusy{Ino: f.file.Ino()})
				} else if at < c.storesUntil {
					f.Caps.Revokes.OnBusy(f.client, &wire.CapBusy{Ino: f.file.Ino(), Progressed: true})
				}
			}
			if alive && !f.client.Alive() {
				log = append(log, fmt.Sprint("evict@", at))
				if c.writer {
					break // only the fence ends it
				}
				f.Sessions.Blocklisted(f.client.Instance, 1)
			}
			f.Flush()
			if reply() != nil {
				log = append(log, fmt.Sprint("free@", at))
			}
		}
		if got := strings.Join(log, " "); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

func TestFlushAppliesOnceAndWithinTheRange(t *testing.T) {
	f := open(caps.FileWr)
	for _, c := range []struct {
		tid        wire.Tid
		size, want uint64
	}{{1, 10, 10}, {1, 20, 10}, {2, 1 << 22, 1 << 22}, {3, 1 << 40, 1 << 22}} {
		f.answer(wire.CapUpdate{Dirty: caps.FileWr, FlushTid: c.tid, Set: wire.SetSize, Attr: wire.SetAttr{Size: c.size}})
		if f.file.Rec.Size != c.want {
			t.Errorf("%+v: size %d", c, f.file.Rec.Size)
		}
	}
}

func TestFenceRecoversTheSizeAndLeavesCachingCaps(t *testing.T) {
	f := open(caps.FileWr)
	f.Caps.Fence(f.client)
	left := f.file.Caps.Get(1).Issued
	if f.file.Rec.Size != 1<<21 || left&sessions.FencedCaps != 0 || !left.Has(caps.FileCache) {
		t.Errorf("size %d, caps %v", f.file.Rec.Size, left)
	}
}

func TestSizeRecoveryKeepsAnExplicitMtimeUnlessTheFileHasGrown(t *testing.T) {
	for size, kept := range map[uint64]bool{1 << 21: true, 0: false} {
		f, explicit := open(caps.FileWr), wire.Time{Sec: 5}
		f.Caps.Env.Wall = wire.Time{Sec: 100}
		rec := &f.file.Rec
		rec.Size, rec.Mtime, rec.Ctime, rec.TimeSeq = size, explicit, wire.Time{Sec: 50}, 1
		f.Caps.Fence(f.client)
		if (rec.Mtime == explicit) != kept || rec.Ctime.Sec != 100 {
			t.Errorf("from size %d: mtime %v, ctime %v", size, rec.Mtime, rec.Ctime)
		}
	}
}

func TestOnlyTheLatestAckEndsALease(t *testing.T) {
	f := open(0)
	dn, leases := f.file.Primary(), f.Caps.Leases
	first, latest := leases.Grant(dn, f.client), leases.Grant(dn, f.client)
	reply := f.xlock(&dn.Lock[0])
	for _, l := range []*wire.Lease{first, latest} {
		leases.OnAck(f.client, &wire.LeaseAck{Dir: l.Dir, Name: l.Name, Seq: l.Seq})
		f.Flush()
		if (reply() != nil) != (l == latest) {
			t.Errorf("after the ack of lease %d: reply %v", l.Seq, reply())
		}
	}
}

// A split whose dirfrags are cached resumes at once, before the update has begun to wait for it.
func TestKeptNamesDuringASplit(t *testing.T) {
	f := open(0)
	dn := f.file.Primary()
	f.file = f.Root
	f.Caps.RootStat(f.client)
	reply := f.xlock(&f.Root.Lock[cache.LockFile])
	f.Root.Dir().Header.From = f.Root.Ino()
	f.answer(wire.CapUpdate{Names: []string{dn.Name()}})
	f.Flush()
	if reply() == nil || dn.LeaseOf(f.client) == nil {
		t.Errorf("reply %v, leases %v", reply(), dn.Leases())
	}
}
