//go:build osdlock

package server

// `bench osdlock` builds this file into each version that it compares, with timedMutex as the
// core's lock. So it may use only what all of them have.

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// timedMutex sums the CPU time of the threads that hold it.
type timedMutex struct {
	mu    sync.Mutex
	since int64
	lockUse
}

// lockUse is that sum. Each measurement includes the cost of one reading of the clock, so every
// hold also times an empty interval.
type lockUse struct{ ns, clockNs int64 }

func threadCPU() int64 {
	var t unix.Timespec
	_, _, errno := syscall.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_THREAD_CPUTIME_ID, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		panic(errno)
	}
	return t.Nano()
}

func (m *timedMutex) Lock() {
	m.mu.Lock()
	runtime.LockOSThread()
	m.since = threadCPU()
}

func (m *timedMutex) Unlock() {
	end := threadCPU()
	m.ns, m.clockNs = m.ns+end-m.since, m.clockNs+threadCPU()-end
	runtime.UnlockOSThread()
	m.mu.Unlock()
}

// takeLockUse returns the sum of all OSDs since the last call.
func (c *cluster) takeLockUse() (sum lockUse) {
	for _, d := range c.osds {
		d.mu.mu.Lock()
		sum = lockUse{sum.ns + d.mu.ns, sum.clockNs + d.mu.clockNs}
		d.mu.lockUse = lockUse{}
		d.mu.mu.Unlock()
	}
	return sum
}

// BenchmarkLock reads random objects of 110 KB. As on a full disk, their records are seldom in the
// store's cache. The page cache has everything, so no time is spent on a disk. Independent
// readers reach an idle OSD one at a time. Batches are what arrives once messages queue for the lock.
func BenchmarkLock(b *testing.B) {
	const objects, size = 400, 110_000
	c := newCluster(b, 0)
	for i := range 3 {
		d, err := Start(b.Context(), Config{Net: c.net, Dir: fmt.Sprintf("%s/osd.%d", c.dir, i), ID: wire.OSDID(i),
			Listen: fmt.Sprintf("mem:osd.%d", i), MonAddrs: []string{"mem:mon"}, Cluster: c.uuid, Log: c.log,
			Store: store.Options{CacheObjects: 24}})
		if err != nil {
			b.Fatal(err)
		}
		c.osds = append(c.osds, d)
	}
	o, maps := c.client(1)
	write(b, o, "first", nil)
	until(b, "all PGs have their members", func() bool { return full(maps.OSDMap()) })
	for i := range objects {
		write(b, o, fmt.Sprint("o", i), make([]byte, size))
	}
	for _, d := range c.osds {
		if err := d.store.(*store.Store).Checkpoint(); err != nil {
			b.Fatal(err)
		}
	}
	run := func(reads int) {
		var wg sync.WaitGroup
		var done atomic.Int64
		for range 16 {
			wg.Go(func() {
				for done.Add(1) <= int64(reads) {
					obj := wire.ObjectID{Pool: 2, Name: fmt.Sprint("o", rand.IntN(objects))}
					r, err := o.Do(b.Context(), obj, []wire.ObjOp{{Kind: wire.ObjRead, Len: size}}, objecter.Options{})
					if err != nil || r.Errno != 0 || len(r.Ops[0].Data) != size {
						b.Errorf("read %v: errno %d, %v", obj, r.Errno, err)
						return
					}
				}
			})
		}
		wg.Wait()
	}
	run(objects)
	batches := c.batchReader(maps.OSDMap(), objects, size)
	measure := func(f func()) (lockedNs, seconds float64) {
		c.takeLockUse()
		began := time.Now()
		f()
		use := c.takeLockUse()
		return float64(use.ns - use.clockNs), time.Since(began).Seconds()
	}
	// Ticks and the renewal of leases cost the same however many reads there are.
	idleNs, idleSeconds := measure(func() { time.Sleep(2 * time.Second) })
	for i, load := range []func(reads int){run, batches} {
		b.Run([]string{"readers", "batches"}[i], func(b *testing.B) {
			ns, seconds := measure(func() { load(b.N) })
			fixed := idleNs / idleSeconds * seconds
			b.ReportMetric((ns-fixed)/float64(b.N), "locked-ns/op")
			b.ReportMetric(fixed/float64(b.N), "ticks-ns/op")
		})
	}
}

// replySizes is a msgr.Handler that yields the length of each frame's data, and 0 at the end.
type replySizes chan int

func (r replySizes) Frames(_ *msgr.Conn, batch []msgr.Frame) {
	for i := range batch {
		r <- len(batch[i].Data)
	}
}

func (r replySizes) Closed(*msgr.Conn, error) { close(r) }

// batchReader returns a function that sends osd.0 reads of its objects, 16 in each write.
func (c *cluster) batchReader(m *clustermap.OSDMap, objects, size int) func(reads int) {
	const batch = 16
	var ops []*wire.OSDOp
	for i := range objects {
		obj := wire.ObjectID{Pool: 2, Name: fmt.Sprint("o", i)}
		if pg := m.PGOf(obj); m.PGs[pg].Primary == 0 {
			ops = append(ops, &wire.OSDOp{Epoch: m.Epoch, PG: pg, Object: obj.Name, Ops: []wire.ObjOp{{Kind: wire.ObjRead, Len: uint64(size)}}})
		}
	}
	replies := make(replySizes, batch)
	self := msgr.Peer{Instance: wire.Instance{Kind: wire.KindClient, Num: 2, Nonce: 2}, Cluster: c.uuid}
	conn, err := msgr.DialWith(c.t.Context(), c.net, c.osds[0].Addr(), self, replies, msgr.Options{})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(conn.Close)
	return func(reads int) {
		for ; reads > 0; reads -= batch {
			for tid := range min(reads, batch) {
				if err := conn.Send(uint64(tid+1), ops[rand.IntN(len(ops))]); err != nil {
					c.t.Error(err)
				}
			}
			conn.Flush()
			for range min(reads, batch) {
				if n := <-replies; n != size {
					c.t.Errorf("a reply has %d bytes", n)
					return
				}
			}
		}
	}
}
