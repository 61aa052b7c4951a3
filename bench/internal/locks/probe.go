// Package locks measures file locks.
package locks

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Probe measures on any mounts of one file system, seen on one host.
//
// Hand-over: two threads pass an fcntl (OFD) lock to and fro between the first and the last mount.
// It prints p50 and p99 of the time from before the unlock to after the grant.
//
// Queue: threads spread over the mounts ask for one flock, one after the other. It prints how many
// were served in another order, and the time per hand-over. That order proves nothing of a network
// file system. With -list 'capstan locks --conf CONF --json "$1"' it does: the grants, sorted by
// their tickets (docs/reference/guarantees.md), must match the queue that the command has shown.
func Probe() {
	n := rig.Count("n", 2000, "hand-overs")
	waiters := rig.Count("waiters", 200, "threads in the queue")
	hold := flag.Duration("hold", time.Millisecond, "how long a lock is kept once the other side asks; the machine is idle meanwhile, and 0 leaves out what it costs to wake it")
	gap := flag.Duration("gap", 3*time.Millisecond, "time between two waiters, which must suffice to queue one")
	list := flag.String("list", "", "a shell command that prints the locks of the file $1 as capstan locks --json does: the order is proven by it")
	dirs := rig.ParseArgs()
	if len(dirs) == 0 {
		rig.Failf("need a directory on each mount")
	}
	debug.SetMaxThreads(*waiters + 10_000)
	name := fmt.Sprintf("locks.%d", os.Getpid())
	first := filepath.Join(dirs[0], name)
	rig.Must(os.WriteFile(first, nil, 0o600))
	rig.Defer(func() error { return os.Remove(first) })
	handOver(first, filepath.Join(dirs[len(dirs)-1], name), *n, *hold)
	queue(dirs, name, *waiters, *gap, *list)
}

func retry(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}

func ofd(f *os.File, ty int16) {
	rig.Must(retry(func() error { return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLKW, &unix.Flock_t{Type: ty, Len: 1}) }))
}

// handOver: whoever has the lock waits until the other is asking for it, then lets go.
func handOver(a, b string, n int, hold time.Duration) {
	var took []time.Duration
	var mu sync.Mutex
	var let time.Time
	last := -1                    // whose turn it was
	var asks, left [2]atomic.Bool // by side
	var both sync.WaitGroup
	for me, path := range []string{a, b} {
		both.Go(func() {
			defer left[me].Store(true)
			f := rig.Get(os.OpenFile(path, os.O_RDWR, 0))
			for range n {
				asks[me].Store(true)
				ofd(f, unix.F_WRLCK)
				now := time.Now()
				asks[me].Store(false)
				mu.Lock()
				if last == 1-me { // else the other was not in the queue yet: no hand-over
					took = append(took, now.Sub(let))
				}
				last = me
				mu.Unlock()
				for !asks[1-me].Load() && !left[1-me].Load() {
					runtime.Gosched()
				}
				time.Sleep(hold) // the other is in the queue by then, mostly
				mu.Lock()
				let = time.Now()
				mu.Unlock()
				ofd(f, unix.F_UNLCK)
			}
			rig.Must(f.Close())
		})
	}
	both.Wait()
	if len(took) == 0 {
		rig.Failf("the lock never changed sides; raise -n")
	}
	slices.Sort(took)
	fmt.Printf("fcntl hand-over: %d, p50 %v, p99 %v\n", len(took), took[len(took)/2], took[len(took)*99/100])
}

// waiter is one of the queue; tid is its thread, by which the queue shows it.
type waiter struct {
	n, tid int
	ticket uint64
}

func queue(dirs []string, name string, waiters int, gap time.Duration, list string) {
	path := filepath.Join(dirs[0], name)
	holder := rig.Get(os.Open(path))
	rig.Must(unix.Flock(int(holder.Fd()), unix.LOCK_EX))
	served := make(chan waiter, waiters)
	for i := range waiters {
		f := rig.Get(os.Open(filepath.Join(dirs[i%len(dirs)], name)))
		go func() {
			runtime.LockOSThread()
			w := waiter{n: i, tid: unix.Gettid()}
			rig.Must(retry(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX) }))
			if list != "" {
				w.ticket = ticketOf(f)
			}
			served <- w
			rig.Must(errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close()))
		}()
		if list == "" {
			time.Sleep(gap)
		}
	}
	var queued []int
	for list != "" && len(queued) < waiters {
		queued = queueOf(list, path)
		time.Sleep(50 * time.Millisecond) // the waiters need the processors
	}
	start := time.Now()
	rig.Must(holder.Close())
	disorder, order := 0, make([]waiter, waiters)
	for i := range order {
		if order[i] = <-served; order[i].n != i {
			disorder++
		}
	}
	each := time.Since(start) / time.Duration(waiters)
	if list == "" {
		fmt.Printf("queue: %d waiters, %d served in another order than they were asked for, %v each\n", waiters, disorder, each)
		return
	}
	slices.SortFunc(order, func(a, b waiter) int { return cmp.Compare(a.ticket, b.ticket) })
	for i, w := range order {
		if w.tid != queued[i] {
			rig.Failf("queue: thread %d was granted as number %d, where thread %d was queued", w.tid, i, queued[i])
		}
		if i > 0 && w.ticket == order[i-1].ticket {
			rig.Failf("queue: ticket %d was given twice", w.ticket)
		}
	}
	fmt.Printf("queue: %d waiters, granted in the order in which they were queued, by their tickets, %v each\n", waiters, each)
}

// ticketOf is the ticket of the lock that f has.
func ticketOf(f *os.File) (ticket uint64) {
	const ioctl = 0x8008ca01 // _IOR(0xca, 1, uint64_t)
	if _, _, e := unix.Syscall(unix.SYS_IOCTL, f.Fd(), ioctl, uintptr(unsafe.Pointer(&ticket))); e != 0 {
		rig.Failf("the ticket of %s: %w", f.Name(), e)
	}
	return ticket
}

// queueOf is the threads that wait for path, in the order of the queue.
func queueOf(list, path string) (threads []int) {
	type lock struct {
		Thread  int
		Waiting bool
		Ticket  uint64
	}
	var v struct {
		FileLocks []lock `json:"file_locks"`
	}
	rig.Must(json.Unmarshal([]byte(rig.Run("sh", "-c", list, "sh", path)), &v))
	slices.SortFunc(v.FileLocks, func(a, b lock) int { return cmp.Compare(a.Ticket, b.Ticket) })
	for _, l := range v.FileLocks {
		if l.Waiting {
			threads = append(threads, l.Thread)
		}
	}
	return threads
}
