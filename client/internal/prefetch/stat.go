package prefetch

import (
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/prefetchstate"
	"github.com/capstan-fs/capstan/wire"
)

// `ls -l` of files that other hosts are writing has to pause each writer. So the client asks for many
// at once, and the rank keeps their attributes still for as long as the program should need. The stat of
// the first file of a batch asks for the next batch, so two are held at most.
const (
	statBatch = 32
	statRows  = 1024                   // of the listing are searched for them
	statCost  = 500 * time.Microsecond // of a hold for each file, besides the round trips
)

// Listing follows when a program begins to list dir.
func (w *Walker) Listing(o *op.Op, dir *inode.Inode) {
	dir.Dir.Walk.ListedBy(o.PID, w.inodes.Env.Now())
}

// Stat fetches attributes for a stat, unless it has done so ahead and they still hold.
func (w *Walker) Stat(o *op.Op, in *inode.Inode, mask wire.AttrMask) error {
	if in.StatAhead != nil {
		if cl := in.StatAhead.Call(); !op.Fired(cl.Done) {
			if err := o.Wait(cl.Reason(), cl.Done); err != nil {
				return err
			}
		}
		if took, leads := in.StatAhead.TakeLead(); leads && in.HeldStill() {
			w.statAfter(o, in, took)
		}
		if in.Knows(mask) || in.HeldStill() {
			return nil
		}
		in.StatAhead = nil
	}
	began, written := w.inodes.Env.Now(), isWritten(in)
	err := w.requests.FetchFor(o, in, mask, true)
	if err == nil && written {
		w.statAfter(o, in, time.Duration(w.inodes.Env.Now()-began))
	}
	return err
}

// statAfter asks for the files that follow in. took is what one stat costs without that.
func (w *Walker) statAfter(o *op.Op, in *inode.Inode, took time.Duration) {
	w.inodes.Visit(o, in.Location().Parent, func(dir *inode.Inode) { w.statAhead(o, dir, in.Ino, took) })
}

// isWritten reports whether in is a file that only other hosts use, and whose size they may change.
func isWritten(in *inode.Inode) bool {
	return in != nil && in.IsFile() && in.Cap.ID() != 0 && !in.Knows(wire.MaskFile) && !in.Used() && in.At.IsOpen()
}

// statAhead follows the stat of such a file. It acts from the second on, if the thread that has listed
// the directory goes through them in that order.
func (w *Walker) statAhead(o *op.Op, dir *inode.Inode, file wire.Ino, took time.Duration) {
	rows, now := dir.Listing(), w.inodes.Env.Now()
	if rows == nil || !w.calm(dir) || !dir.At.Speaks(wire.Level3) {
		return
	}
	s := &dir.Dir.Walk
	if !s.FollowsListing(o.PID, now, streakPause) {
		return
	}
	rows = rows[min(s.NextStat(), len(rows)):min(s.NextStat()+statRows, len(rows))]
	i := slices.IndexFunc(rows, func(row wire.DirEntry) bool { return row.Ino == file })
	if i < 0 || !s.Statted(i, now) {
		return
	}
	rows = rows[i+1:]
	hold := min(3*took+time.Duration(min(len(rows), 2*statBatch))*statCost, wire.MaxStatHold)
	for asked := 0; len(rows) > 0 && asked < statBatch; rows = rows[1:] {
		if rows[0].Mode&syscall.S_IFMT != syscall.S_IFREG {
			continue
		}
		w.inodes.Visit(o, rows[0].Ino, func(in *inode.Inode) {
			if !isWritten(in) || in.StatAhead != nil && now < in.StatAhead.Until()+wire.StatHoldRest*int64(hold) {
				return
			}
			cl := w.requests.For(o, &wire.Request{Op: wire.OpGetattr, Flags: wire.ReqPrefetch, Ino: in.Ino, Mask: wire.MaskAll,
				StatOnly: true, HoldUs: uint32(hold.Microseconds())})
			cl.Abandoned, cl.Progress = true, nil
			in.StatAhead = prefetchstate.NewStatAhead(&cl.Call, in.At, now+int64(hold-hold/50))
			if asked == 0 {
				in.StatAhead.Lead(took)
			}
			w.requests.Start(cl, in)
			asked++
		})
	}
}
