package treecopy

import (
	"bytes"
	"container/list"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// listingBytes is how much of a directory is in memory at a time.
const listingBytes = 32 << 10

// dir is a directory of the source and its copy. Both stay open until all below them is done.
type dir struct {
	parent   *dir
	name     string
	src, dst *node

	// These are set before the first entry is visited.
	fresh    bool // this run created dst, so it is empty and closed to other users
	inherits bool // dst has a default ACL
	virtual  bool // both have quotas and layouts
	layout   dirLayout
	quota    *liftedQuota // the nearest at or above
	plan     *plan        // of an update, which visits only its entries

	// walker.mu guards these.
	entries []entry
	ready   *list.Element
	pending int // tasks in progress, open subdirectories, and 1 until the listing has ended
}

type entry struct {
	name    string
	regular bool // by the listing, which may be outdated or not know
}

// path returns the path of an entry from the root, or that of d if name is empty.
func (d *dir) path(name string) string {
	var names []string
	if name != "" {
		names = append(names, name)
	}
	for ; d.parent != nil; d = d.parent {
		names = append(names, d.name)
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// openDestination opens a directory of the destination by its path from the root. It starts at the
// nearest ancestor of d that lies on the way, since that is open already.
func (d *dir) openDestination(names []string) (*node, error) {
	var chain []*dir
	for ; d != nil; d = d.parent {
		chain = append(chain, d)
	}
	last := len(chain) - 1
	for last > 0 && len(names) > 0 && chain[last-1].name == names[0] {
		last, names = last-1, names[1:]
	}
	if len(names) == 0 {
		names = []string{"."}
	}
	at := chain[last].dst
	for i, name := range names {
		next, err := at.open(name, unix.O_PATH|unix.O_DIRECTORY)
		if i > 0 {
			at.close()
		}
		if err != nil {
			return nil, err
		}
		at = next
	}
	return at, nil
}

// visitor is called from all jobs at once.
type visitor interface {
	// visit handles an entry. It returns the directory to descend into, if any.
	visit(j *job, d *dir, e entry) (*dir, error)
	// leave is called when all below d is done.
	leave(d *dir) error
}

// job holds the buffers of one goroutine.
type job struct{ buffers [2][]byte }

func (j *job) buffer(i int) []byte {
	if j.buffers[i] == nil {
		j.buffers[i] = make([]byte, chunkBytes)
	}
	return j.buffers[i]
}

// walker hands entries to jobs. A job goes depth first, so at most jobs × depth directories are open.
// One without work joins the directory that has waited longest. That spreads the jobs over the tree,
// which matters because the kernel serializes the creates in one directory.
type walker struct {
	run     *run
	visitor visitor

	mu    sync.Mutex
	wake  sync.Cond
	ready list.List // of *dir: those that have entries, or whose listing must be continued
	done  bool
}

// walk visits all below root. It closes every directory but root.
func walk(r *run, v visitor, root *dir) {
	w := &walker{run: r, visitor: v}
	w.wake.L = &w.mu
	w.add(root)
	var wg sync.WaitGroup
	for range r.Jobs {
		wg.Go(w.work)
	}
	wg.Wait()
}

func (w *walker) work() {
	var j job
	for d, e := w.next(nil); d != nil; d, e = w.next(d) {
		if e.name == "" {
			w.list(&j, d)
			w.release(d)
			continue
		}
		sub, err := w.visitor.visit(&j, d, e)
		if w.run.check(d, e.name, err); sub == nil {
			w.release(d)
		} else {
			w.add(sub) // releases d when it is done
			d = sub
		}
	}
}

func (w *walker) add(d *dir) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d.pending, d.ready = 1, w.ready.PushBack(d)
}

// next returns a task, preferably at or above near: an entry, or without a name the duty to list more.
// It returns nil when the walk is over.
func (w *walker) next(near *dir) (d *dir, e entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for d = near; d != nil && d.ready == nil; {
		d = d.parent
	}
	if d == nil {
		for w.ready.Len() == 0 {
			if w.done {
				return nil, e
			}
			w.wake.Wait()
		}
		d = w.ready.Front().Value.(*dir)
	}
	if d.pending++; len(d.entries) > 0 && w.run.ctx.Err() == nil {
		e, d.entries = d.entries[0], d.entries[1:]
	} else {
		w.ready.Remove(d.ready)
		d.ready, d.entries = nil, nil
	}
	if w.ready.Len() > 0 {
		w.wake.Signal()
	}
	return d, e
}

// list reads the next part of a directory.
func (w *walker) list(j *job, d *dir) {
	buffer, size := j.buffer(0)[:listingBytes], 0
	if w.run.ctx.Err() == nil && d.plan == nil {
		w.run.check(d, "", inSource(call("list", func() (err error) {
			size, err = unix.Getdents(d.src.fd, buffer)
			return err
		})))
	}
	entries := parseListing(buffer[:max(0, size)])
	w.mu.Lock()
	defer w.mu.Unlock()
	if size > 0 {
		d.entries, d.ready = entries, w.ready.PushBack(d)
	} else {
		d.pending-- // the caller's task still counts
	}
}

func parseListing(buffer []byte) (entries []entry) {
	var layout unix.Dirent
	for len(buffer) > 0 {
		size := binary.NativeEndian.Uint16(buffer[unsafe.Offsetof(layout.Reclen):])
		padded := buffer[unsafe.Offsetof(layout.Name):size]
		if name := string(padded[:bytes.IndexByte(padded, 0)]); name != "." && name != ".." {
			entries = append(entries, entry{name, buffer[unsafe.Offsetof(layout.Type)] == unix.DT_REG})
		}
		buffer = buffer[size:]
	}
	return entries
}

// release ends a task in d, and finishes the directories that this completes.
func (w *walker) release(d *dir) {
	for ; ; d = d.parent {
		w.mu.Lock()
		d.pending--
		complete := d.pending == 0
		w.mu.Unlock()
		if !complete {
			return
		}
		if w.run.ctx.Err() == nil {
			w.run.check(d, "", w.visitor.leave(d))
		}
		if d.parent == nil {
			break
		}
		d.src.close()
		d.dst.close()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.done = true
	w.wake.Broadcast()
}
