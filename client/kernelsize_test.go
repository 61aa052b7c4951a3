package client

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/wire"
)

// deafKernel ignores the size in every reply and short READ, as Linux may (S1, S3). Only
// notifications and the mount's own stat change its size.
type deafKernel struct {
	kernelOf
	c     *Client
	size  atomic.Uint64
	drops atomic.Int32
	gate  chan struct{} // holds back Pages
}

func (k *deafKernel) Pages(wire.Ino)                   { k.drops.Add(1); <-k.gate }
func (k *deafKernel) Size(_ wire.Ino, size uint64)     { k.size.Store(max(k.size.Load(), size)) }
func (*deafKernel) DropPages(wire.Ino, uint64, uint64) {}
func (*deafKernel) Peek(wire.Ino, uint64, int) []byte  { return nil }
func (*deafKernel) Policy() CachePolicy                { return CacheReaders }

func (k *deafKernel) Refresh(ino wire.Ino, _ string) error {
	a, err := k.c.CachedAttr(ino)
	k.size.Store(a.Size)
	k.c.SizeAdopted(ino, a.Size)
	return err
}

// sizeScene is a file that is open for reading while another host resizes it.
type sizeScene struct {
	*deafKernel
	f     *File
	calls errgroup.Group
}

func newSizeScene(t *testing.T) *sizeScene {
	w := newWorld(t)
	w.play(t, "file a caps=pAsLsXsFscr")
	w.play(t, "open f a r", "f: open, keeps pages")
	s := &sizeScene{deafKernel: &deafKernel{c: w.c, gate: make(chan struct{})}, f: w.files["f"]}
	w.c.SetNotifier(s.deafKernel)
	return s
}

func (s *sizeScene) resize(size uint64) {
	s.c.stop()
	defer s.c.resume()
	in := s.f.h.Inode
	st := wire.InodeStat{Valid: wire.MaskFile, Attr: in.Attr, TruncSeq: in.TruncSeq + 1}
	st.Attr.Size = size
	in.Merge(&st)
}

func (s *sizeScene) stat() {
	s.calls.Go(func() error { _, err := s.c.Getattr(&Caller{}, s.f.Ino()); return err })
	synctest.Wait()
}

// beginRead sends the request that precedes a read().
func (s *sizeScene) beginRead() {
	s.calls.Go(func() error {
		_, err := s.c.Revalidate(&Caller{}, s.f, func() bool { return false })
		return err
	})
	synctest.Wait()
}

func (s *sizeScene) expectSize(t *testing.T, want uint64) {
	t.Helper()
	if err := s.calls.Wait(); err != nil || s.size.Load() != want {
		t.Fatalf("the kernel's size is %d (%v), want %d", s.size.Load(), err, want)
	}
}

// With a size that is too large, the kernel would return zeros behind the end.
func TestAReadBeginsWithTheTruncatedSize(t *testing.T) {
	for name, between := range map[string]func(*testing.T, *sizeScene){
		"at once": func(_ *testing.T, s *sizeScene) { close(s.gate) },
		"after a stat beside the notification of the old size": func(_ *testing.T, s *sizeScene) {
			s.stat()
			close(s.gate)
		},
		"after a short READ": func(t *testing.T, s *sizeScene) {
			close(s.gate)
			s.expectSize(t, 20_000)
			if data, err := s.c.ReadPage(&Caller{}, s.f, 0, 4096); err != nil || len(data) != 0 {
				t.Fatalf("READ: %d bytes, %v", len(data), err)
			}
			s.c.Paged(s.f)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSizeScene(t)
				s.resize(20_000)
				s.beginRead()
				s.resize(0)
				between(t, s)
				synctest.Wait()
				s.beginRead()
				s.expectSize(t, 0)
			})
		})
	}
}

// Each further notification would drop the pages again, and make the kernel ignore more replies.
func TestStatsShareOneNotification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSizeScene(t)
		s.resize(20_000)
		for range 3 {
			s.stat()
		}
		close(s.gate)
		s.expectSize(t, 20_000)
		if drops := s.drops.Load(); drops != 1 {
			t.Errorf("the pages were dropped %d times", drops)
		}
	})
}
