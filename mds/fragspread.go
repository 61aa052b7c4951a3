package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Spreading: the names of one directory become several ranks' (fragfar.go). It is divided until all ranks can have about as much,
// and these parts are handed over together while everything goes on. What cannot go stays: wherever
// its parts are the directory is whole to who uses it, so nothing has to be taken back, and a crash ends it at any
// point.

// dirSpread is a directory on its way to several ranks.
type dirSpread struct {
	ino   wire.Ino
	over  []wire.Rank // whose its parts are to be, in turn; ours is one
	why   string
	done  func(errno.Code)
	busy  bool
	tries int
	at    timer.Timer // not sooner
}

const (
	uneven    = 115 // per cent of its share that a rank may have
	partTries = 5
	partPause = 1e9
)

// spreadDir lets these ranks have the names of directory ino together, in steps to come. done hears the end: ok, each
// part is where it is to be; or why the last one that could not go stays, or the errno of handOver for the directory. With our
// rank alone all parts come home.
func (r *Rank) spreadDir(ino wire.Ino, over []wire.Rank, why string, done func(errno.Code)) {
	s := &dirSpread{ino: ino, over: over, why: why, done: done}
	r.dirSpreads = append(r.dirSpreads, s)
	r.resumeSpread(s)
}

// MustStaySplit reports whether d is to be divided though it has few names.
func (r fragHost) MustStaySplit(d *cache.Dir) bool {
	if r.exports[d.Inode().Ino()] != nil || r.subtrees.FragExporting(d) {
		return true // in pieces
	}
	if t := r.subtrees.FragRow(d.Inode()); t != nil && t.MustDetach {
		return true
	}
	return slices.ContainsFunc(r.dirSpreads, func(s *dirSpread) bool { return s.ino == d.Inode().Ino() })
}

// tendDirSpreads takes each on as far as it can go now.
func (r *Rank) tendDirSpreads() {
	if len(r.dirSpreads) == 0 || r.env.State != stateActive {
		return
	}
	for _, s := range slices.Clone(r.dirSpreads) {
		if !s.busy && s.at.Due(r.env.Now) {
			r.env.Timers.Set(&s.at, r.env.Now+10e6) // when it waits for the end of something
			r.spreadOn(s)
		}
	}
	r.settle()
}

func (r *Rank) spreadOn(s *dirSpread) {
	in := r.cache.Inode(s.ino)
	if in == nil || in.IsStub() {
		s.busy = true
		r.locator.Open(s.ino, func(in *cache.Inode) {
			if r.resumeSpread(s); in == nil {
				r.endSpread(s, eSTALE)
			}
		})
		return
	}
	if !in.IsDir() || in.IsStray() || r.subtrees.FragRow(in) != nil || in.IsFrag() {
		r.endSpread(s, eINVAL)
		return
	}
	d := r.cache.DirOf(in)
	switch {
	case !d.Complete():
		s.busy = true
		r.cache.WhenComplete(d, func() { r.resumeSpread(s) })
	case r.subtrees.FrozenBy(in) != nil:
		r.spreadLater(s, eBUSY)
	case d.Header.From != 0 || r.subtrees.FragExporting(d): // its end is waited for
		if wait := r.frags.Resume(d); wait != nil { // a life before has left it
			s.busy = true
			wait(func() { r.resumeSpread(s) })
		}
	case len(s.over) == 1:
		r.askHome(s, d)
	case !evenly(fragWidths(d), len(s.over)) && widest(d)*uint64(len(s.over)) > cache.MaxFrags/dirfrag.Fanout:
		r.divideMore(s, d) // a rank with more than its share would be the busiest, and all clients wait for it
	default:
		r.handOutParts(s, d)
	}
}

// divideMore divides the part with the largest range.
func (r *Rank) divideMore(s *dirSpread, d *cache.Dir) {
	var at *cache.Dentry
	most := uint64(0)
	for i, f := range d.Frags() {
		if n := d.FragWidth(i); n > most && !f.IsForeignFrag() {
			at, most = f, n
		}
	}
	switch _, wait := r.frags.FragDir(d, at); {
	case wait != nil:
		s.busy = true
		wait(func() { r.resumeSpread(s) })
	case len(d.Frags()) > 0 && most < dirfrag.Fanout:
		r.endSpread(s, eBUSY)
	default:
		r.frags.Split(d, at)
	}
}

// widest is how much the largest of those here is. With others away that are larger than a rank's share no dividing makes it even.
func widest(d *cache.Dir) (most uint64) {
	if len(d.Frags()) == 0 {
		return cache.MaxFrags
	}
	for i, f := range d.Frags() {
		if !f.IsForeignFrag() {
			most = max(most, d.FragWidth(i))
		}
	}
	return most
}

// fragWidths are those of all its parts.
func fragWidths(d *cache.Dir) []uint64 {
	out := make([]uint64, len(d.Frags()))
	for i := range d.Frags() {
		out[i] = d.FragWidth(i)
	}
	return out
}

// evenly reports whether n ranks can have about as much of a directory each, by parts of these widths.
func evenly(widths []uint64, n int) bool {
	if len(widths) < n {
		return false
	}
	slices.Sort(widths)
	has, most := make([]uint64, n), uint64(0)
	for _, w := range slices.Backward(widths) {
		least := 0
		for i := range has {
			if has[i] < has[least] {
				least = i
			}
		}
		has[least] += w
		most = max(most, has[least])
	}
	return most*uint64(n) <= cache.MaxFrags*uneven/100
}

// handOutParts hands parts to the ranks that have least, the largest first, until nobody would have less by it, or all, when ours is
// not to have any. They go together: each waits for answers of the clients, which a busy rank hears late, and until the last part has
// gone all clients wait for that rank.
func (r *Rank) handOutParts(s *dirSpread, d *cache.Dir) {
	has := map[wire.Rank]uint64{}
	var ours []int
	for i, f := range d.Frags() {
		at := r.cfg.Rank
		if m := r.subtrees.Get(f.Ino()); f.IsForeignFrag() && m != nil {
			at = m.Rank
		} else if !f.IsForeignFrag() {
			ours = append(ours, i)
		}
		has[at] += d.FragWidth(i)
	}
	slices.SortStableFunc(ours, func(i, j int) int { return cmp.Compare(d.FragWidth(j), d.FragWidth(i)) })
	left, why := 0, ok
	for _, i := range ours {
		n, to := d.FragWidth(i), s.over[0]
		for _, x := range s.over {
			if has[x] < has[to] {
				to = x
			}
		}
		if to == r.cfg.Rank || has[to]+n >= has[r.cfg.Rank] && slices.Contains(s.over, r.cfg.Rank) {
			continue
		}
		has[to] += n
		has[r.cfg.Rank] -= n
		left++
		r.handOver(d.Frags()[i].Ino(), to, s.why, func(e errno.Code) {
			if e != ok {
				why = e
			}
			if left--; left > 0 {
				return
			}
			r.env.Timers.Stop(&s.at)
			if r.resumeSpread(s); why != ok {
				r.spreadLater(s, why)
			}
		})
	}
	if s.busy = left > 0; !s.busy {
		r.endSpread(s, ok)
	}
}

// askHome asks the ranks that have parts to give them back.
func (r *Rank) askHome(s *dirSpread, d *cache.Dir) {
	if d.ForeignFrags() == 0 {
		r.endSpread(s, ok)
		return
	}
	for _, f := range d.Frags() {
		r.askPartHome(f, s.why)
	}
	r.spreadLater(s, eBUSY)
}

func (r *Rank) askPartHome(f *cache.Dentry, why string) {
	if m := r.subtrees.Get(f.Ino()); f.IsForeignFrag() && m != nil && m.State == record.Exported {
		r.peers.Send(m.Rank, 0, &wire.HandOn{Ino: f.Ino(), To: r.cfg.Rank, Why: why})
	}
}

// spreadLater tries again what could not be done now, a few times.
func (r *Rank) spreadLater(s *dirSpread, e errno.Code) {
	if s.tries++; s.tries == partTries {
		r.endSpread(s, e)
		return
	}
	r.env.Timers.Set(&s.at, r.env.Now+partPause)
}

// stopSpread ends it for a directory that is to be made whole: each part that came back would go away again.
func (r *Rank) stopSpread(ino wire.Ino) {
	for _, s := range slices.Clone(r.dirSpreads) {
		if s.ino == ino {
			r.forgetSpread(s, eBUSY)
		}
	}
}

func (r *Rank) forgetSpread(s *dirSpread, e errno.Code) {
	r.env.Timers.Stop(&s.at)
	n := len(r.dirSpreads)
	r.dirSpreads = slices.DeleteFunc(r.dirSpreads, func(x *dirSpread) bool { return x == s })
	if len(r.dirSpreads) < n && s.done != nil {
		s.done(e)
	}
}

func (r *Rank) endSpread(s *dirSpread, e errno.Code) {
	r.forgetSpread(s, e)
	if in := r.cache.Inode(s.ino); in != nil && in.Dir() != nil && in.Dir().Complete() {
		r.frags.Consider(in.Dir()) // it may have been divided for nothing
	}
}

// resumeSpread lets s go on when its pause, if any, is over.
func (r *Rank) resumeSpread(s *dirSpread) {
	s.busy = false
	r.env.Timers.Set(&s.at, max(s.at.At(), r.env.Now, 1))
}
