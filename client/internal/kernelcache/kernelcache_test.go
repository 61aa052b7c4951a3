package kernelcache_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/kernelcache"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// kernel records notifications.
type kernel struct {
	kernelcache.Pager
	w       *ct.World
	policy  kernelcache.Policy
	dropped func() // runs while pages are dropped
}

func (k *kernel) Attrs(ino wire.Ino)                      { k.w.Note("attrs %d", ino) }
func (k *kernel) Pages(ino wire.Ino)                      { k.w.Note("pages %d", ino) }
func (k *kernel) Size(_ wire.Ino, size uint64)            { k.w.Note("size %d", size) }
func (k *kernel) Name(_ wire.Ino, name string)            { k.w.Note("name %s", name) }
func (k *kernel) Prune(wire.Ino)                          {}
func (k *kernel) Grows() bool                             { return true }
func (k *kernel) Always() bool                            { return false }
func (k *kernel) TookIn([]uint32, time.Duration) []uint32 { return nil }
func (k *kernel) Policy() kernelcache.Policy              { return k.policy }

func (k *kernel) DropPages(ino wire.Ino, _, _ uint64) {
	k.Pages(ino)
	if k.dropped != nil {
		k.dropped()
	}
}

func run(t *testing.T, test func(*ct.World, *kernelcache.Cache, *kernel)) {
	ct.Run(t, func(w *ct.World) {
		w.AddFiles()
		c, k := kernelcache.New(w.Inodes, w.Files), &kernel{w: w}
		w.Alone(func(*op.Op) { c.Connect(k) })
		w.Files.Kernel, w.Caps.Kernel, w.Caller.PID = c, c, 42
		test(w, c, k)
	})
}

func sized(w *ct.World, size uint64, bits caps.Bits) *inode.Inode {
	st := ct.Stat(7, bits)
	st.Attr.Size = size
	return w.Cache(st)
}

func TestWhichHandlesUseThePageCache(t *testing.T) {
	for _, c := range []struct {
		policy kernelcache.Policy
		flags  uint32
		size   uint64
		bits   caps.Bits
		cached bool
	}{
		{kernelcache.Readers, syscall.O_RDONLY, 1, ct.Reader, true},
		{kernelcache.Readers, syscall.O_RDONLY, 0, ct.Reader, false},
		{kernelcache.Readers, syscall.O_RDONLY, 1, caps.FileRd, false},
		{kernelcache.Readers, syscall.O_RDWR, 1 << 20, ct.Sole, false},
		{kernelcache.LargeFiles, syscall.O_RDWR, 1 << 20, ct.Sole, true},
		{kernelcache.LargeFiles, syscall.O_RDWR, 1, ct.Sole, false},
		{kernelcache.Mappable, syscall.O_RDWR, 0, caps.FileRd, true},
		{kernelcache.Mappable, syscall.O_RDWR | syscall.O_APPEND, 1, ct.Sole, false},
	} {
		run(t, func(w *ct.World, _ *kernelcache.Cache, k *kernel) {
			k.policy = c.policy
			ct.Equal(w, fmt.Sprintf("%+v", c), !w.Open(sized(w, c.size, c.bits), c.flags).Direct, c.cached)
		})
	}
}

func TestAMappingWithoutFwIsReportedToTheRank(t *testing.T) {
	run(t, func(w *ct.World, _ *kernelcache.Cache, k *kernel) {
		k.policy = kernelcache.Mappable
		w.Open(sized(w, 1, ct.Reader), syscall.O_RDWR)
		ct.Equal(w, "mapped", ct.One[*wire.CapUpdate](w).Mapped, true)
	})
}

// trust gives the name "a" of the root a timeout.
func trust(w *ct.World, c *kernelcache.Cache) (e inode.Entry) {
	w.Root.Kernel.Named()
	w.Root.AsDir().Names.LearnAll(nil)
	w.With(w.Root, func(o *op.Op) { c.Trust(o, w.Root, "a", nil, &e) })
	return e
}

func TestLeaseIsGivenUpAfterTheReplyAndTheExpiry(t *testing.T) {
	run(t, func(w *ct.World, c *kernelcache.Cache, _ *kernel) {
		ct.Equal(w, "timeout", trust(w, c).TTL, 900*time.Millisecond)
		w.With(w.Root, func(*op.Op) { c.GiveUpLease(w.Root, "a", func() { w.Note("ack") }) })
		w.Noted()
		ct.Equal(w, "timeout during the expiry", trust(w, c).TTL, 0)
		w.With(w.Root, func(*op.Op) { c.Written(w.Root, false, "a") })
		w.Noted("name a", "ack")
	})
}

func TestTrustedNameBecomesALeaseOrExpiresWithFs(t *testing.T) {
	for _, shared := range []bool{false, true} {
		run(t, func(w *ct.World, c *kernelcache.Cache, _ *kernel) {
			trust(w, c)
			w.With(w.Root, func(*op.Op) { c.Written(w.Root, false, "a") })
			w.Deliver(0, &wire.CapGrant{Op: wire.CapRevoke, Shared: shared, Stat: *ct.DirStat(1, ct.Shared&^caps.FileShared)})
			if leased := ct.One[*wire.CapUpdate](w).Names; shared { // the rank would grant no lease
				ct.Equal(w, "leased", leased, nil)
				w.Noted("name a")
			} else {
				ct.Equal(w, "leased", leased, []string{"a"})
				w.Noted()
			}
		})
	}
}

// The kernel may ignore the size in a reply.
func TestGrowthElsewhereIsNotifiedOnce(t *testing.T) {
	run(t, func(w *ct.World, c *kernelcache.Cache, _ *kernel) {
		in := sized(w, 10, ct.Shared)
		in.KernelRef()
		in.Show()
		sized(w, 20, ct.Shared)
		for range 2 {
			w.Go(in, func(o *op.Op) error { return ct.Err(c.Getattr(o, in)) }).Ends(nil)
		}
		w.Noted("pages 7", "size 20")
	})
}

// mapped returns a file whose content "abcd" the kernel has read, and a write-back of that page.
func mapped(w *ct.World, c *kernelcache.Cache, bits caps.Bits) (*inode.Inode, func(*op.Op, string) error) {
	w.Objects.Put(7, 0, "abcd")
	h := w.Open(sized(w, 4, bits), syscall.O_RDWR)
	w.Go(h.Inode, func(o *op.Op) error { return ct.Err(c.ReadPages(o, h, extent.At(0, 4096))) }).Ends(nil)
	return h.Inode, func(o *op.Op, page string) error {
		return w.Files.Write(o, h, []byte(page), 0, fileio.WriteFlags{FromMmap: true})
	}
}

// Bases are never in flight, so a link that needs a large write budget is no reason to keep more of them.
func TestBasesDoNotGrowWithTheWriteBudget(t *testing.T) {
	const mib, size = 1 << 20, 96 << 20
	for bits, limit := range map[caps.Bits]int64{ct.Sole: 16 * mib, caps.Pin | caps.FileRd | caps.FileWr: 65 * mib} {
		run(t, func(w *ct.World, c *kernelcache.Cache, _ *kernel) {
			budget := &w.Files.Data.Budget
			budget.Ceiling = 512 * mib
			budget.Arrive(budget.Depart(0), 64*mib, int64(time.Second))
			ct.Equal(w, "write budget", budget.Limit(), budget.Ceiling)

			h := w.Open(sized(w, size, bits), syscall.O_RDWR)
			for off := uint64(0); off < size; off += mib {
				w.Go(h.Inode, func(o *op.Op) error { return ct.Err(c.ReadPages(o, h, extent.At(off, mib))) }).Ends(nil)
			}
			if bases := c.BaseBytes(); bases == 0 || bases > limit {
				t.Errorf("under %v the bases take %d bytes, want at most %d", bits, bases, limit)
			}
		})
	}
}

func TestWriteBackKeepsWhatAnotherHostWroteToThePage(t *testing.T) {
	run(t, func(w *ct.World, c *kernelcache.Cache, _ *kernel) {
		in, writeBack := mapped(w, c, caps.Pin|caps.FileRd|caps.FileWr)
		w.Objects.Put(7, 0, "abcZ")
		w.Go(in, func(o *op.Op) error { return writeBack(o, "Xbcd") }).Ends(nil)
		ct.Equal(w, "stored", w.Objects.Of(7, 0), "XbcZ")
		w.Go(nil, c.BeforeUnlock).Ends(nil) // further stores would be hidden from other hosts
		w.Noted("pages 7")
	})
}

func TestRevokeStoresDirtyPagesBeforeItsAnswer(t *testing.T) {
	run(t, func(w *ct.World, c *kernelcache.Cache, k *kernel) {
		in, writeBack := mapped(w, c, ct.Sole)
		k.dropped = func() { in.Run("", func(o *op.Op) { ct.Equal(w, "write-back", writeBack(o, "aXcd"), nil) }) }
		release := w.Objects.Hold()
		w.Grant(in, ct.Shared)
		ct.None[*wire.CapUpdate](w)
		release()
		var retained []caps.Bits // the first update only says that a program stores
		for _, u := range ct.Sent[*wire.CapUpdate](w) {
			ct.Equal(w, "stores", u.Stores, true)
			retained = append(retained, u.Retained)
		}
		ct.Equal(w, "retained, stored", []any{retained, w.Objects.Of(7, 0)}, []any{[]caps.Bits{ct.Sole, ct.Shared}, "aXcd"})
	})
}
