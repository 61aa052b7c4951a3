package readreplica

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// scene is rank 0 of two, with an old directory of several pages.
type scene struct {
	*ranktest.Fixture
	service *Service
	client  *sessions.Session
	dir     *cache.Inode
	files   []*cache.Inode
}

func newScene() *scene {
	s := &scene{Fixture: ranktest.New(0)}
	s.SetRanks(2)
	s.Env.Wall.Sec = 1000
	s.service = New(Config{IntervalNs: 1e9, MinLoad: 0.25}, s.Pipeline, s.Peers)
	s.client = s.Client(1)
	s.client.Features = wire.ClientLoanZones
	s.dir = s.Add(s.Root, "d", record.ModeDir|0o755)
	for i := range 700 {
		s.files = append(s.files, s.Add(s.dir, fmt.Sprint(i), record.ModeReg|0o644))
	}
	return s
}

func (s *scene) read(auth wire.Rank, after uint64) func() *wire.Reply {
	s.Env.BeginStep()
	return s.Send(s.client, wire.Request{Op: wire.OpReadReplica, Ino: s.dir.Ino(), Cookie: after,
		Replica: &wire.ReplicaRead{Auth: auth, Bits: wire.PageBits(uint64(len(s.files)))}})
}

// list returns the number of entries, and of those with an inode.
func (s *scene) list(t *testing.T) (names, inodes int) {
	for after := uint64(0); ; {
		rep := s.read(0, after)()
		if rep == nil || rep.Errno != 0 {
			t.Fatalf("the reply after %d entries is %+v", names, rep)
		}
		for _, e := range rep.Entries {
			after = e.Cookie
			names++
			if e.Stat != nil {
				inodes++
			}
		}
		if rep.End {
			return names, inodes
		}
	}
}

func (s *scene) storm(loads ...float64) {
	s.service.SetLoads(loads)
	for range 100 {
		s.service.Reading(s.client, s.dir, nil)
	}
}

func (s *scene) confine() { s.client.Policy = confine.For(&wire.Identity{Path: "/other"}) }

func TestWhoGetsALoan(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*scene)
		loads  []float64
		want   int
	}{
		"busy":            {func(*scene) {}, []float64{1, 0}, 1},
		"idle":            {func(*scene) {}, nil, 0},
		"all are busy":    {func(*scene) {}, []float64{1, 0.9}, 0},
		"released mount":  {func(s *scene) { s.client.Features = wire.ClientLoans }, []float64{1, 0}, 0},
		"key with a path": {(*scene).confine, []float64{1, 0}, 0},
		"recent change":   {func(s *scene) { s.Env.Wall.Sec = 4 }, []float64{1, 0}, 0},
	} {
		s := newScene()
		c.before(s)
		s.storm(c.loads...)
		if got := s.service.Counts().Loans; got != c.want {
			t.Errorf("%s: %d loans", name, got)
		}
	}
}

func TestAReplicaRefusesAKeyWithAPath(t *testing.T) {
	s := newScene()
	s.confine()
	q := s.New(s.client, &wire.Request{Op: wire.OpReadReplica, Ino: s.dir.Ino(), Replica: &wire.ReplicaRead{}})
	if e := q.Handler.Plan(q); e != errno.EACCES {
		t.Errorf("got %v", e)
	}
}

func TestOnlyQuietInodesArePublished(t *testing.T) {
	s := newScene()
	s.files[0].Rec.Ctime = s.Env.Wall
	if names, inodes := s.list(t); names != 700 || inodes != 699 {
		t.Errorf("%d names, %d inodes", names, inodes)
	}
}

func TestADirectoryThatCannotFitIsNotPublished(t *testing.T) {
	s := newScene()
	s.Cache.SetLimit(cacheShare * 600 * cache.CapBytes())
	if rep := s.read(0, 0)(); rep == nil || rep.Errno != uint32(errno.EBUSY) {
		t.Errorf("%d bytes are published", s.Caps.Publication.Bytes())
	}
}

func TestManyChangesEndThePublication(t *testing.T) {
	s := newScene()
	s.storm(1, 0)
	s.list(t)
	for _, in := range s.files[:maxCost/minCost+1] {
		s.Caps.Publication.Withdraw(in)
	}
	kept, other := s.files[698], s.files[699]
	s.service.Run()
	if !kept.Published {
		t.Fatal("it has ended before the return of the loan")
	}
	s.Caps.Publication.OnReturn(s.client, &wire.LoanReturn{Inos: []wire.Ino{kept.Ino()}, Last: true})
	s.service.Run()
	for s.Env.Jobs() > 0 {
		s.Env.BeginStep()
		s.Env.RunJobs()
	}
	s.storm(1, 0)
	if other.Pins() != 0 || other.Caps.Len() != 0 || kept.Caps.Len() != 1 || s.client.Borrows {
		t.Errorf("%d pins, %d and %d caps; a new loan: %v", other.Pins(), other.Caps.Len(), kept.Caps.Len(), s.client.Borrows)
	}
}

func TestAWithdrawalConcernsOnlyTheLoansOfItsZone(t *testing.T) {
	s := newScene()
	s.Root.Rec.Mode |= 0o755
	inodes := map[string]*cache.Inode{".": s.Root}
	add := func(mode uint32, names ...string) {
		for _, name := range names {
			inodes[name] = s.Add(inodes[path.Dir(name)], path.Base(name), mode)
		}
	}
	add(record.ModeDir|0o755, "home", "home/ann", "home/bob", "home/ann/env", "home/ann/src", "home/bob/env", "sw")
	add(record.ModeReg|0o644, "home/ann/env/f", "home/ann/src/f", "home/ann/f", "home/bob/env/f", "home/bob/f", "sw/f")
	names := slices.Sorted(maps.Keys(inodes))
	for _, name := range names {
		if inodes[name].IsDir() {
			s.service.Handle(1, &wire.PageFetch{ID: wire.PageID{Dir: inodes[name].Ino()}})
			s.Settle()
		}
	}
	s.Caps.Publication.Lend(s.client, 1, minLoan)
	s.service.Reading(s.client, inodes["home"], inodes["home/ann"])

	var recorded []string
	for _, name := range names {
		if !inodes[name].Published {
			t.Fatalf("%s is not published", name)
		}
		s.Caps.Publication.Withdraw(inodes[name])
		if inodes[name].Caps.Len() > 0 {
			recorded = append(recorded, name)
		}
	}
	want := []string{"home", "home/ann", "home/ann/env", "home/ann/env/f", "home/ann/f", "home/ann/src", "home/ann/src/f"}
	if !slices.Equal(recorded, want) {
		t.Errorf("the client has caps on %q, want %q", recorded, want)
	}
}

func TestReadsShareAFetchAndOutliveItsLoss(t *testing.T) {
	s := newScene()
	replies := []func() *wire.Reply{s.read(1, 0), s.read(1, 0)}
	s.Env.Now += fetchNs
	s.Tick()
	s.Settle()
	for _, reply := range append(replies, s.read(1, 0)) {
		if rep := reply(); rep == nil || rep.Errno != uint32(errno.EAGAIN) {
			t.Errorf("got %+v", rep)
		}
	}
	s.Env.Now += refetchNs
	s.read(1, 0)
	if len(s.ToPeers) != 2 {
		t.Errorf("%d fetches, want 2", len(s.ToPeers))
	}
}

func TestWhatOnlyRootMayReadIsNotPublished(t *testing.T) {
	s := newScene()
	s.files[0].Rec.Mode = record.ModeReg | 0o600
	if names, inodes := s.list(t); inodes != names-1 {
		t.Errorf("%d of %d entries have an inode", inodes, names)
	}
	s = newScene()
	s.dir.Rec.Mode = record.ModeDir | 0o711
	if rep := s.read(0, 0)(); rep.Errno != uint32(errno.EBUSY) {
		t.Errorf("the listing is answered with %+v", rep)
	}
}
