package client

import (
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// What the kernel believes of a file's size, and how it is made to believe the truth.
//
//	read() ── GETATTR ──▶ Revalidate ── changed by others? ── no ─────────────────▶ answer
//	                                         └─ yes: pages dropped, size stored ──▶ answer ──▶ READ
//
// The kernel ignores the attributes in an answer if anything touched the inode since it asked: another
// answer that it took in, a write, an invalidation (docs/internals/kernel.md, S1). It then goes on with the size and the
// pages that it had, and the read() that asked ends at the old end, or shows old bytes, without asking us for
// any. So an answer is not relied on: the kernel is told before, by notifications, which it does not ignore.
// It drops its pages, and stores nothing up to the new end, which makes the file as long (S2). That a file
// is shorter it learns by a stat of our own (kernelsize.go) or, failing that, by the READ that ends early (S3).

// toldAttr is the size and mtime the kernel was shown last.
type toldAttr struct {
	size  uint64
	mtime wire.Time
}

// is reports whether they are still so.
func (s toldAttr) is(a *wire.Attr) bool { return s.size == a.Size && s.mtime == a.Mtime }

// show notes what an answer says.
func (in *Inode) show() {
	in.shown = toldAttr{in.statSize(), in.attr.Mtime}
	in.most = max(in.most, in.statSize())
}

// changedFrom notes that a rank has told of size and mtime that were others before.
func (in *Inode) changedFrom(was toldAttr) {
	if !was.is(&in.attr) {
		in.behind = true
		in.most = max(in.most, was.size) // also by writes of our own
	}
}

// kernelRef counts a reference that the kernel gets with an answer. With the first one it makes a new
// inode of what we say, whatever went before.
func (in *Inode) kernelRef() {
	if in.nlookup == 0 {
		in.behind, in.most, in.kernelSize = false, 0, kernelSize{}
		in.kernelAuth.adopted = in.kernelAuth.last
	}
	in.nlookup++
	in.save()
}

// Revalidate is what the kernel asks of an open file before a read() through its pages, and for
// lseek(SEEK_END): both go by what it believes when it has the answer. seeks tells which it is.
func (c *Client) Revalidate(k *Caller, f *File, seeks func() bool) (Attr, error) {
	if a, ok := c.keepPages(f.in); ok {
		return a, nil
	}
	return c.getattr(k, f.in.ino, false, func(in *Inode) (bool, error) {
		if err := c.shrinkKernelSize(k, in); err != nil {
			return false, err
		}
		// If that has failed, nothing but an answer makes a file shorter for who seeks.
		return (in.behind || in.oldPages) && (in.attr.Size >= in.most || !f.Direct && !seeks()), nil
	})
}

// teaching counts the turns of teach.
type teaching struct {
	begun, ended uint64
	over         event
}

// teach makes the kernel drop its pages of in and believe in a size that is no less than what is known
// now. Who comes while that is at work needs another turn, which one of them has for all.
func (c *Client) teach(k *Caller, in *Inode) error {
	t := &in.teaching
	for turn := t.begun + 1; t.ended < turn; {
		k.why = reason{kind: waitKernel, ino: in.ino}
		var busy <-chan struct{}
		switch {
		case t.begun > t.ended:
			busy = t.over.wait()
		case in.attr.Size < in.most && in.paging.all > 0 || in.paging.waits:
			// The notification would make the kernel ignore where these READs end.
			busy = in.paging.fewer.wait()
		case len(in.paging.learn) > 0:
			c.learned(in)
			continue
		}
		if busy != nil {
			if err := c.await(k, busy); err != nil {
				return err
			}
			continue
		}
		n, size := c.notifier, in.statSize()
		if n == nil {
			return nil // unmounted
		}
		t.begun++
		in.behind, in.pages, in.oldPages = false, false, false
		in.most, in.kernelSize.short = max(in.most, size), false
		c.unlockFlush()
		w := c.lieDown(k)
		n.Pages(in.ino)
		if size > 0 {
			n.Size(in.ino, size)
		}
		c.getUp(k, w)
		c.mu.Lock()
		in.most = max(in.most, size) // a truncation may have come between
		t.ended++
		t.over.wake()
	}
	return nil
}

// threadWatcher is the part of a Namer that works on every kernel.
type threadWatcher interface {
	TookIn(threads []uint32, limit time.Duration) []uint32
}

// learned waits until threads whose READs ended early have taken that in. One that gets no processor for
// long is not waited for: it may show zeros behind the new end.
func (c *Client) learned(in *Inode) {
	p := &in.paging
	threads := p.learn
	n, _ := c.notifier.(threadWatcher)
	p.learn, p.waits = nil, true
	c.unlockFlush()
	if n != nil {
		n.TookIn(threads, time.Second)
	} else {
		time.Sleep(time.Millisecond)
	}
	c.mu.Lock()
	p.waits = false
	p.fewer.wake()
}
