package client

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// strandedFile is what an evicted session had of a file and the cluster may lack. See reclaim.go.
type strandedFile struct {
	in      *Inode
	path    string
	deleted bool // and closed: nobody misses its data

	data          extents // by offset in the file; later ones are newer
	attr          wire.Attr
	set           wire.SetMask // of attr, what the rank has not got
	tseq, timeSeq uint32

	unstored bool // data or set are still to be written back, or a write was in flight
	unlocked bool // the rank has yet to grant Inode.locks again
	lost     bool

	asked []wire.FileLock // that the rank may have granted again
}

// strand takes the buffer out of in. It returns nil if the eviction costs in nothing.
func (c *Client) strand(in *Inode) *strandedFile {
	unstored := in.buf != nil || in.dirty || in.nwr > 0
	if !unstored && in.flushing == 0 && in.locks.Empty() {
		return nil
	}
	c.ref(in)
	f := &strandedFile{in: in, path: c.pathHint(in), deleted: in.attr.Nlink == 0 && !in.used(), attr: in.attr,
		set: in.dirtySet, tseq: in.tseq, timeSeq: in.timeSeq, unstored: unstored, unlocked: !in.locks.Empty()}
	if in.buf == nil {
		return f
	}
	for _, ob := range in.buf.objs {
		for _, e := range slices.Concat(ob.fly, ob.dirty) {
			for len(e.data) > 0 { // an extent may span stripe units
				off := in.layout.FileOffset(ob.idx, e.off)
				_, _, n := in.layout.Locate(off)
				n = min(n, uint64(len(e.data)))
				f.data = append(f.data, extent{off: off, data: e.data[:n]})
				e.off, e.data = e.off+n, e.data[n:]
			}
		}
	}
	c.dropBuffer(in)
	return f
}

// addFlush takes back a flush that did not take effect.
func (f *strandedFile) addFlush(u *wire.CapUpdate) {
	if f.unstored, f.set = true, f.set|u.Set; len(u.Inline) > 0 {
		f.data = slices.Insert(f.data, 0, extent{data: bytes.Clone(u.Inline)})
	}
}

// restore gets the locks back and then the right to write. It reports whether nothing is lost.
func (r *reclaim) restore(f *strandedFile) bool {
	if f == nil {
		return true
	}
	if f.unlocked && r.relock(f) != nil || f.unstored && r.reopen(f) != nil {
		r.lose(f)
	}
	return !f.lost
}

func (r *reclaim) relock(f *strandedFile) error {
	locks := slices.Collect(f.in.locks.All())
	f.unlocked = len(locks) > 0
	for i, l := range locks {
		l.Ticket, f.asked = 0, locks[:i+1]
		req := &wire.Request{Op: wire.OpSetlk, Flags: wire.ReqReclaim, Ino: f.in.ino, Lock: l}
		if err := r.ask(req, func() { f.unlocked = i < len(locks)-1 }); err != nil {
			return err
		}
	}
	return nil
}

var errNoBuffering = errors.New("the rank does not grant Fb")

// reopen needs Fb. Only then does another client that opens the file wait for the old data.
func (r *reclaim) reopen(f *strandedFile) error {
	const tries, pause = 50, 20 * time.Millisecond
	in := f.in
	// The reply waits for the size recovery, which would overwrite the mtime.
	err := r.ask(&wire.Request{Op: wire.OpGetattr, Ino: in.ino, Mask: statMask}, nil)
	f.deleted = f.deleted || (errors.Is(err, eSTALE) || err == nil && in.attr.Nlink == 0) && !in.used()
	if err != nil {
		return err
	}
	for range tries {
		open := &wire.Request{Op: wire.OpOpen, Flags: wire.ReqReclaim, Ino: in.ino, Want: wantWrite,
			Attr: wire.SetAttr{Size: f.attr.Size}}
		err := r.ask(open, func() {
			if in.cap.issued.Has(caps.FileWr|caps.FileBuffer) && !in.cap.job && in.tseq == f.tseq {
				r.c.rebuffer(f)
			}
		})
		if r.c.dirty[in] = struct{}{}; err != nil || !f.unstored {
			return err
		}
		r.c.unlockFlush()
		time.Sleep(pause)
		r.c.mu.Lock()
	}
	return errNoBuffering
}

func (c *Client) rebuffer(f *strandedFile) {
	in, a := f.in, &f.in.attr
	for _, e := range f.data {
		c.hold(in, e.data, e.off)
	}
	f.data, f.unstored = nil, false
	a.Size, a.Sparse = max(a.Size, f.attr.Size), a.Sparse || f.attr.Sparse
	a.Mtime, a.Atime, in.timeSeq = f.attr.Mtime, f.attr.Atime, max(in.timeSeq, f.timeSeq)+1
	in.dirtySet |= f.set | wire.SetSize
	c.makeDirty(in)
	c.flushData(in)
}

// lose gives up what has not been restored, and reports it.
func (r *reclaim) lose(f *strandedFile) {
	c, in := r.c, f.in
	if f.unlocked && !in.locks.Empty() {
		r.lostLocks, in.lostGen = true, r.gen
		in.locks.Clear(in.lockMirror())
		for _, l := range f.asked {
			c.startUnlock(in.ino, wire.FileLock{Owner: l.Owner, Flock: l.Flock, End: EndOfFile})
		}
		c.losses.add(Loss{Path: f.path, What: lostLocks}, ErrLost)
		c.log.Error().Stringer("ino", in.ino).Str("file", f.path).Msg("evicted: the file's locks are lost")
	}
	switch {
	case !f.unstored || f.deleted:
	case len(f.data) > 0:
		c.dataLostAt(in, f.path, uint64(f.data.bytes()), ErrLost)
	default:
		in.lose(ErrLost)
		c.losses.add(Loss{Path: f.path, What: lostAttrs}, ErrLost)
		c.log.Error().Stringer("ino", in.ino).Str("file", f.path).Msg("evicted: size and times of the last writes may be lost")
	}
	f.lost, f.unlocked, f.unstored, f.data = f.lost || f.unstored, false, false, nil
}
