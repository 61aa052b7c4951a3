// Package distribute spreads the fragments of a directory over ranks, and returns imported fragments
// that nobody uses (docs/internals/ranks.md). The directory works wherever its fragments are, so
// nothing is journaled or undone: a failure or a crash just leaves them in place.
package distribute

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxTries = 5
	retryNs  = 1e9
	pollNs   = 10e6
)

// Deps are the components below a Distributor.
type Deps struct {
	*subtree.Locator
	Peers    *output.Peers
	Load     *load.Tracker
	Migrator migrate.Starter
	Log      *mdlog.Log
}

// Distributor runs a rank's distributions.
type Distributor struct {
	Deps
	jobs      []*job
	nextAging timer.Timer
	returning bool // an idle fragment is being exported
}

// job distributes one directory.
type job struct {
	*Distributor
	ino     wire.Ino
	ranks   []wire.Rank
	why     string
	options migrate.Options
	done    func(errno.Code)
	waiting bool
	tries   int
	next    timer.Timer
}

// Start gives these ranks equal shares of a directory. With this rank alone, all fragments return.
// done gets the error of the last fragment that could not move.
func (d *Distributor) Start(ino wire.Ino, ranks []wire.Rank, why string, done func(errno.Code)) {
	d.StartWith(ino, ranks, why, migrate.Options{}, done)
}

// StartWith is Start with options for the moves of the fragments.
func (d *Distributor) StartWith(ino wire.Ino, ranks []wire.Rank, why string, options migrate.Options, done func(errno.Code)) {
	j := &job{Distributor: d, ino: ino, ranks: ranks, why: why, options: options, done: done}
	d.jobs = append(d.jobs, j)
	j.resume()
}

// Running reports whether a directory is being distributed.
func (d *Distributor) Running(ino wire.Ino) bool {
	return slices.ContainsFunc(d.jobs, func(j *job) bool { return j.ino == ino })
}

// Stop ends that, for a directory that is collecting its fragments.
func (d *Distributor) Stop(ino wire.Ino) {
	for _, j := range slices.Clone(d.jobs) {
		if j.ino == ino {
			j.remove(errno.EBUSY)
		}
	}
}

// Run continues the distributions of an active rank. It reports whether requests may be ready.
func (d *Distributor) Run() bool {
	jobs := slices.Clone(d.jobs)
	for _, j := range jobs {
		if !j.waiting && j.next.Due(d.Env.Now) {
			d.Env.Timers.Set(&j.next, d.Env.Now+pollNs)
			j.step()
		}
	}
	return len(jobs) > 0
}

func (j *job) resume() {
	j.waiting = false
	j.Env.Timers.Set(&j.next, max(j.next.At(), j.Env.Now, 1))
}

func (j *job) await(wait dirfrag.Wait) {
	if j.waiting = wait != nil; j.waiting {
		wait(j.resume)
	}
}

func (j *job) retry(e errno.Code) {
	j.Env.Timers.Set(&j.next, j.Env.Now+retryNs)
	if j.tries++; j.tries == maxTries {
		j.end(e)
	}
}

func (j *job) remove(e errno.Code) {
	j.Env.Timers.Stop(&j.next)
	if i := slices.Index(j.jobs, j); i >= 0 {
		j.jobs = slices.Delete(j.jobs, i, i+1)
		j.done(e)
	}
}

func (j *job) end(e errno.Code) {
	j.remove(e)
	if in := j.Cache.Inode(j.ino); in != nil && in.Dir() != nil && in.Dir().FragsKnown() {
		j.Frags.Consider(in.Dir()) // it may have been split in vain
	}
}

func (j *job) step() {
	in := j.Cache.Inode(j.ino)
	if in == nil || in.IsStub() {
		j.waiting = true
		j.Open(j.ino, func(in *cache.Inode) {
			j.resume()
			if in == nil {
				j.end(errno.ESTALE)
			}
		})
		return
	}
	if !in.IsDir() || in.IsStray() || j.Subtrees.FragRow(in) != nil || in.IsFrag() {
		j.end(errno.EINVAL)
		return
	}
	switch d := j.Cache.DirOf(in); {
	case !d.Complete():
		j.await(func(then func()) { j.Cache.WhenComplete(d, then) })
	case j.Subtrees.FrozenBy(in) != nil:
		j.retry(errno.EBUSY)
	case d.Header.From != 0 || j.Subtrees.FragExporting(d):
		j.await(j.Frags.Resume(d))
	case len(j.ranks) > 1:
		if !j.split(d) {
			j.export(d)
		}
	case d.ForeignFrags() == 0:
		j.end(errno.OK)
	default:
		for _, f := range j.Subtrees.ForeignFrags(d) {
			j.Peers.Send(f.Rank, 0, &wire.HandOn{Ino: f.Frag.Ino, To: j.Env.Rank, Why: j.why})
		}
		j.retry(errno.EBUSY)
	}
}

// split splits the widest local fragment, unless the shares can be even or that would not help. All
// clients would wait for a rank with more than its share.
func (j *job) split(d *cache.Dir) bool {
	var widths []uint64
	var widest *cache.Dentry
	var width uint64
	for i, f := range d.Frags() {
		if widths = append(widths, d.FragWidth(i)); widths[i] > width && !f.IsForeignFrag() {
			widest, width = f, widths[i]
		}
	}
	if len(widths) > 0 && (even(widths, len(j.ranks)) || width*uint64(len(j.ranks)) <= cache.MaxFrags/dirfrag.Fanout) {
		return false
	}
	_, wait := j.Frags.FragDir(d, widest)
	j.await(wait)
	if wait == nil {
		j.Frags.Split(d, widest)
	}
	return true
}

// even reports whether n ranks can share these fragments so that none has over 115 % of its share.
func even(widths []uint64, n int) bool {
	shares := make([]uint64, n)
	for _, w := range slices.Backward(slices.Sorted(slices.Values(widths))) {
		shares[slices.Index(shares, slices.Min(shares))] += w
	}
	return len(widths) >= n && slices.Max(shares)*uint64(n) <= cache.MaxFrags*115/100
}

// export sends the widest fragments to the ranks that have least. They all go at once, because each
// waits for answers from clients, which reach a busy rank late.
func (j *job) export(d *cache.Dir) {
	self, shares := j.Env.Rank, map[wire.Rank]uint64{}
	var local []int
	for i, f := range d.Frags() {
		rank := self
		if row := j.Subtrees.Get(f.Ino()); !f.IsForeignFrag() {
			local = append(local, i)
		} else if row != nil {
			rank = row.Rank
		}
		shares[rank] += d.FragWidth(i)
	}
	slices.SortStableFunc(local, func(a, b int) int { return cmp.Compare(d.FragWidth(b), d.FragWidth(a)) })
	running, failure := 0, errno.OK
	moved := func(e errno.Code) {
		failure = cmp.Or(e, failure)
		if running--; running == 0 {
			j.Env.Timers.Stop(&j.next)
			j.resume()
			if failure != errno.OK {
				j.retry(failure)
			}
		}
	}
	for _, i := range local {
		width := d.FragWidth(i)
		to := slices.MinFunc(j.ranks, func(a, b wire.Rank) int { return cmp.Compare(shares[a], shares[b]) })
		if shares[to]+width < shares[self] || !slices.Contains(j.ranks, self) {
			shares[to] += width
			shares[self] -= width
			running++
			j.Migrator.Start(migrate.Move{Ino: d.Frags()[i].Ino(), To: to, Why: j.why, Options: j.options}, moved)
		}
	}
	if j.waiting = running > 0; !j.waiting {
		j.end(errno.OK)
	}
}
