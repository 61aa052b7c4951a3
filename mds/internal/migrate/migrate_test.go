package migrate

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/locksvc"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/wire"
)

// side is a Migrator whose peer the test plays.
type side struct {
	*Migrator
	f      *ranktest.Fixture
	result errno.Code
}

type host struct{ Transactions }

func (host) NewSegment()                        {}
func (host) HoldPurges(*cache.Inode)            {}
func (host) StopDistributing(wire.Ino)          {}
func (host) Imported(*cache.Inode, bool)        {}
func (host) AfterLinking(wire.Ino, func()) bool { return false }
func (host) AfterCommit(uint64, func()) bool    { return false }

func newSide(rank wire.Rank) *side {
	f := ranktest.New(rank)
	f.SetRanks(2)
	f.Log.StartSegment(func() journal.Pos { return f.Updates.Submit(f.Updates.Begin()) })
	deps := replica.Deps{Locator: f.Locator,
		Updates: f.Updates, Peers: f.Peers, Engine: f.Engine, Log: f.Log}
	replicas := replica.New(deps, f.Sessions.Quiet)
	stats := rstat.New(deps, &replicas.Rstats, nil, new(int64))
	return &side{f: f, result: errno.Parked, Migrator: New(Config{Entries: 10, FreezeNs: 1e9}, Deps{
		Pipeline: f.Pipeline, Peers: f.Peers, Ancestors: &replicas.Ancestors,
		Stats: stats, Names: &namespace.Tree{Locator: f.Locator, Stats: stats},
		FileLocks:    locksvc.New(locksvc.Deps{Pipeline: f.Pipeline, Graph: &filelock.Graph{}}),
		Transactions: host{}, Host: host{}})}
}

// run returns the last message to the peer, once nothing more happens.
func (s *side) run() wire.Message {
	s.f.ToPeers = append([]wire.Message{nil}, s.f.ToPeers...)
	for range 8 {
		s.f.Flush()
		s.Run()
		s.Trim()
		s.Cache.RunIndexWaits()
	}
	return s.f.ToPeers[len(s.f.ToPeers)-1]
}

// offered returns an exporter that has offered a directory with subdirectories of these sizes.
func offered(sizes ...int) (*side, *wire.Export) {
	s := newSide(0)
	dir := s.f.Add(s.f.Root, "d", record.ModeDir)
	for _, size := range sizes {
		sub := s.f.Add(dir, fmt.Sprint(size), record.ModeDir)
		for i := range size {
			s.f.Add(sub, fmt.Sprint(i), record.ModeReg)
		}
	}
	s.Start(Move{Ino: dir.Ino(), To: 1}, func(e errno.Code) { s.result = e })
	return s, s.run().(*wire.Export)
}

func TestAuthorityChangesAtTheCommit(t *testing.T) {
	x, offer := offered(3)
	i := newSide(1)
	i.Handle(0, offer)
	answer := i.run()
	if i.Cache.Inode(offer.Ino) != nil || !x.Cache.Inode(offer.Ino).Frozen {
		t.Fatal("the subtree is served before the commit")
	}
	x.Handle(1, answer)
	i.Handle(0, x.run())
	x.Handle(1, i.run())
	if row := x.Subtrees.Get(offer.Ino); x.result != errno.OK || !row.Acknowledged || x.Cache.Inode(offer.Ino) != nil {
		t.Errorf("exporter: errno %d, row %+v", x.result, row)
	}
	if row := i.Subtrees.Get(offer.Ino); !row.Is(record.Imported) || i.Cache.Inode(offer.Ino) == nil {
		t.Errorf("importer: row %+v", row)
	}
}

func TestExportOverItsBudgetIsAborted(t *testing.T) {
	x, offer := offered()
	i := newSide(1)
	i.Handle(0, offer)
	x.Env.Now += x.Config.FreezeNs
	x.run()
	if x.result != errno.ETIMEDOUT || x.Cache.Inode(offer.Ino).Frozen {
		t.Fatalf("errno %d", x.result)
	}
	x.f.ToPeers = nil // the abort is lost
	i.PeerUp(0)
	x.Handle(1, i.run())
	i.Handle(0, x.run())
	if i.Subtrees.Len()+x.Subtrees.Len() != 0 {
		t.Errorf("rows remain: %+v", i.Subtrees.Get(offer.Ino))
	}
}

func TestLargestSubdirectoryThatFitsGoesFirst(t *testing.T) {
	if x, offer := offered(4, 9, 11); offer.Path != "/d/9" || x.Cache.Inode(offer.Parent).Frozen {
		t.Errorf("the first offer is %s", offer.Path)
	}
}

func TestBadOffersAreRefused(t *testing.T) {
	for want, spoil := range map[errno.Code]func(*side, *wire.Export){
		errno.EIO:    func(_ *side, m *wire.Export) { m.Ino++ },
		errno.ESTALE: func(_ *side, m *wire.Export) { m.Back = true },
		errno.EBUSY:  func(i *side, _ *wire.Export) { i.f.SetRanks(1) },
	} {
		_, offer := offered()
		i := newSide(1)
		spoil(i, offer)
		i.Handle(0, offer)
		if got := i.run().(*wire.Imported).Errno; errno.Code(got) != want || i.Subtrees.Len() != 0 {
			t.Errorf("errno %d, want %d", got, want)
		}
	}
}

func TestFragmentReturnsOnlyAfterItsDirectoryStopsFollowing(t *testing.T) {
	x, offer := offered()
	_, row := x.Subtrees.Set(record.Subtree{Ino: 99, State: record.Exported, Rank: 1, Named: true,
		Parent: offer.Ino, Name: cache.FragName(0)})
	if !x.sentAhead(row, 1) {
		t.Error("it may return during the export")
	}
	x.exports[offer.Ino].q.Finish()
	if x.sentAhead(row, 1) {
		t.Error("it may not return after the export's request has ended")
	}
}
