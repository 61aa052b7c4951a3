package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// placed returns a directory of the second user that has gone to rank 1.
func (s scratch) placed(name string) wire.Ino {
	s.t.Helper()
	s.invite()
	job := s.second.mkdir(s.dir, name)
	s.second.create(job, "log")
	if s.owner(job) != 1 {
		s.t.Fatalf("%s was not placed", name)
	}
	return job
}

// pass lets intervals of the balancer go by.
func (s scratch) pass(intervals int) {
	for range intervals {
		s.w[0].tick(1e8)
		s.quiet()
	}
}

func TestAJobThatRenamesItsOutputReturns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		on       bool
		ownFiles int // for each renamed one
		owner    wire.Rank
	}{
		{"every file", true, 0, 0},
		{"few of its files", true, 20, 1},
		{"balancer off", false, 0, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newScratch(t)
			out := s.first.mkdir(root, "out")
			s.first.pin(out, 0)
			job := s.placed("job")
			s.w[0].r.TurnBalancer(c.on)
			s.pass(4)
			for i := range 80 {
				name := fmt.Sprint(i)
				s.second.create(job, name)
				s.second.must(&wire.Request{Op: wire.OpRename, Ino: job, Name: name, NewDir: out, NewName: name})
				for range c.ownFiles {
					s.second.lookup(job, "log")
				}
				if i%10 == 9 {
					s.pass(1)
				}
			}
			s.rest()
			if s.owner(job) != c.owner {
				t.Fatalf("rank %d has the job", s.owner(job))
			}
			if c.owner == 0 {
				s.pass(5)
				s.first.create(s.first.mkdir(s.dir, "other"), "f")
				s.invite()
				next := s.second.mkdir(s.dir, "next")
				s.second.create(next, "f")
				if s.owner(next) != 0 {
					t.Error("the next job was placed again")
				}
			}
			s.fsck("in the end")
		})
	}
}

func TestPastJobsLeaveTheSubtreeTables(t *testing.T) {
	t.Parallel()
	s := newScratch(t)
	past, running := s.placed("past"), s.placed("running")
	for i := range 70 {
		if i == 55 && s.owner(past) != 1 {
			t.Fatal("the job has returned before its time")
		}
		s.second.lookup(running, "log")
		s.pass(10)
	}
	s.rest()
	if s.owner(past) != 0 || s.owner(running) != 1 || s.w[0].r.subtrees.Len() != 1 || s.w[1].r.subtrees.Len() != 1 {
		t.Errorf("the past job is with rank %d, and the running one with %d", s.owner(past), s.owner(running))
	}
	s.fsck("in the end")
}

func TestRemovingASubtreeRootMovesNothing(t *testing.T) {
	t.Parallel()
	s := newScratch(t)
	job := s.placed("job")
	rmdir := func() *wire.Request { return &wire.Request{Op: wire.OpRmdir, Ino: s.dir, Name: "job"} }
	s.second.fails(rmdir(), errno.ENOTEMPTY)
	s.second.must(&wire.Request{Op: wire.OpUnlink, Ino: job, Name: "log"})
	s.lose = func(m wire.Message) bool {
		if m.WireType() == wire.TExport {
			t.Error("the directory is exported for its removal")
		}
		return false
	}
	if far := s.second.must(rmdir()).Far; far == nil || far.Ino != job {
		t.Errorf("the reply names %+v", far)
	}
	s.rest()
	if rows := s.w[0].r.subtrees.Len() + s.w[1].r.subtrees.Len(); rows != 0 || s.first.lookup(s.dir, "job") != 0 {
		t.Errorf("%d rows are left", rows)
	}
	s.fsck("in the end")
}

// A client may have a file open without the importer's knowledge, wherever the file goes next.
func TestAnImportDelaysOnlyThePurgeOfItsOwnFiles(t *testing.T) {
	t.Parallel()
	rk := newRanks(t, 1, 2)
	u := rk.user()
	old, job := u.mkdir(root, "old"), u.mkdir(root, "job")
	sub := u.mkdir(job, "sub")
	local := u.create(old, "local")
	stays, renamed, linked, below := u.create(job, "stays"), u.create(job, "renamed"), u.create(job, "linked"), u.create(sub, "below")
	for range 100 { // a rank that has just started takes all its files for imported
		rk.w[0].tick(1e9)
		rk.quiet()
	}
	u.pin(job, 1)
	u.pin(job, 0)
	u.must(&wire.Request{Op: wire.OpRename, Ino: job, Name: "renamed", NewDir: old, NewName: "renamed"})
	u.must(&wire.Request{Op: wire.OpRename, Ino: job, Name: "sub", NewDir: old, NewName: "sub"})
	u.must(&wire.Request{Op: wire.OpLink, Ino: old, Name: "linked", Other: linked})
	dryRun := func(dir wire.Ino, name string, ino wire.Ino, want errno.Code) {
		t.Helper()
		st := u.must(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll}).Target
		unused := &wire.Unused{Ino: ino, Since: st.Attr.Ctime, DryRun: true}
		u.fails(&wire.Request{Op: wire.OpUnlinkUnused, Ino: dir, Name: name, Expect: &wire.Expect{Unused: unused}}, want)
	}
	dryRun(old, "local", local, errno.EEXIST)
	dryRun(job, "stays", stays, errno.EINPROGRESS)
	dryRun(old, "renamed", renamed, errno.EINPROGRESS)
	dryRun(old, "linked", linked, errno.EINPROGRESS)
	dryRun(sub, "below", below, errno.EINPROGRESS)
}
