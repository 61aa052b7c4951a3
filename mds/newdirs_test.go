package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// scratch is a directory on rank 0 of two, in which one of two users has begun a job.
type scratch struct {
	*ranks
	first, second *user
	dir           wire.Ino
}

func newScratch(t *testing.T) scratch {
	rk := balanced(t, 1, 2)
	s := scratch{ranks: rk, first: rk.user(), second: rk.user()}
	s.dir = s.first.mkdir(root, "scratch")
	s.second.lookup(root, "scratch")
	s.first.create(s.first.mkdir(s.dir, "first"), "f")
	return s
}

// work keeps a rank busy in a directory that cannot move, until rank 0 has seen that.
func (s scratch) work(dir wire.Ino) {
	end := s.w[0].now + 6e8
	s.crowd([]*user{s.first}, dir, func() bool { return s.w[0].now > end })
}

// invite stands in for work.
func (s scratch) invite() {
	s.w[0].r.balancer.Handle(0, &wire.RankLoad{All: []uint64{1e6, 0}})
}

func TestOnlyABusyRankPlacesANewDirectory(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		before func(scratch)
		owner  wire.Rank
		placed uint64
	}{
		{"idle", func(s scratch) {
			for range 6 {
				s.w[0].tick(1e8)
				s.quiet()
			}
		}, 0, 0},
		{"busy", func(s scratch) { s.work(root) }, 1, 1},
		{"balancer off", func(s scratch) {
			s.w[0].r.TurnBalancer(false)
			s.work(root)
		}, 0, 0},
		{"pinned", func(s scratch) {
			s.first.pin(s.dir, 0)
			s.invite()
		}, 0, 0},
		{"silent importer", func(s scratch) {
			s.w[0].r.migrator.Config.FreezeNs = 750e6
			s.invite()
			s.lose = func(m wire.Message) bool { return m.WireType() == wire.TExport }
		}, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScratch(t)
			c.before(s)
			job := s.second.mkdir(s.dir, "job")
			file := s.second.create(job, "f")
			s.rest()
			_, counts := s.w[0].r.Load()
			if s.owner(job) != c.owner || s.w[0].r.env.Allocator(file) != c.owner || counts.Placed != c.placed {
				t.Errorf("rank %d has the job, with the file %v: %+v", s.owner(job), file, counts)
			}
			s.fsck("in the end")
		})
	}
}

func TestAPlacementFlushesNoOtherDirectory(t *testing.T) {
	s := newScratch(t)
	s.invite()
	job, rank := s.second.mkdir(s.dir, "job"), s.w[0].r
	flushes := rank.env.Counts.Flushes
	s.second.create(job, "f")
	if flushes = rank.env.Counts.Flushes - flushes; flushes != 1 || s.owner(job) != 1 {
		t.Errorf("%d flushes, and rank %d has the directory", flushes, s.owner(job))
	}
}

// The exporter's journal still has the empty directory, which its replay must not write again.
func TestAPlacedDirectorySurvivesACrashAtAnyPoint(t *testing.T) {
	t.Parallel()
	for point, more := 1, true; more; point++ {
		more = false
		for _, victims := range [][]wire.Rank{{0}, {1}, {0, 1}} {
			t.Run(fmt.Sprintf("point=%d,dead=%v", point, victims), func(t *testing.T) {
				s := newScratch(t)
				s.invite()
				job := s.second.mkdir(s.dir, "job")
				s.events = 0
				s.crashAt(point, victims)
				file := s.second.create(job, "f")
				s.quiet()
				more, s.crash = s.events >= point, nil
				s.rest()
				s.w[1].r.cache.FlushAll()
				s.rest()
				s.w[0].crash()
				s.rest()
				s.w[0].r.cache.FlushAll()
				s.rest()
				if got := s.first.lookup(job, "f"); got != file {
					t.Errorf("f is %v, want %v", got, file)
				}
				s.fsck("in the end")
			})
		}
	}
}
