// Package treewalk walks a directory tree with several jobs. It only decides the order: a Dir does the
// I/O, by system calls (package nofollow) or through a client.
//
// It uses no recursion, and holds one part of the listing of each open directory. A job goes depth first,
// so at most jobs × depth directories are open. One without work joins the directory that has waited
// longest. That spreads the jobs over the tree, which matters because the changes of one directory are
// serialized.
package treewalk

import (
	"container/list"
	"context"
	"sync"
)

// Entry is a name in a directory.
type Entry struct {
	Name string
	Kind uint32 // the type bits of its mode by the listing, which may be outdated; 0: unknown
}

// Dir is an open directory. It reports its own errors.
type Dir interface {
	// List returns the next entries, and none at the end.
	List() []Entry
	// Visit handles an entry, and returns the directory to descend into, or nil. Several jobs may call
	// it at once. job is below their number.
	Visit(job int, e Entry) Dir
	// Leave is the last call. complete is false if the walk was cancelled.
	Leave(complete bool)
}

// Walk visits all below root.
func Walk(ctx context.Context, jobs int, root Dir) {
	w := &walker{ctx: ctx}
	w.wake.L = &w.mu
	w.add(&open{Dir: root})
	var wg sync.WaitGroup
	for job := range max(jobs, 1) {
		wg.Go(func() { w.work(job) })
	}
	wg.Wait()
}

type open struct {
	Dir
	parent *open

	// walker.mu guards these.
	entries []Entry
	ready   *list.Element
	pending int // tasks in progress, open subdirectories, and 1 until the listing has ended
}

type walker struct {
	ctx context.Context

	mu    sync.Mutex
	wake  sync.Cond
	ready list.List // of *open: those that have entries, or whose listing must be continued
	done  bool
}

func (w *walker) work(job int) {
	for d, e := w.next(nil); d != nil; d, e = w.next(d) {
		if e.Name == "" {
			w.list(d)
			w.release(d)
		} else if sub := d.Visit(job, e); sub == nil {
			w.release(d)
		} else {
			d = &open{Dir: sub, parent: d} // which releases its parent when it is done
			w.add(d)
		}
	}
}

func (w *walker) add(d *open) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d.pending, d.ready = 1, w.ready.PushBack(d)
}

// next returns a task, preferably at or above near: an entry, or without a name the duty to list more.
// It returns nil when the walk is over.
func (w *walker) next(near *open) (d *open, e Entry) {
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
		d = w.ready.Front().Value.(*open)
	}
	d.pending++
	if len(d.entries) > 0 && w.ctx.Err() == nil {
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
func (w *walker) list(d *open) {
	var entries []Entry
	if w.ctx.Err() == nil {
		entries = d.List()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(entries) > 0 {
		d.entries, d.ready = entries, w.ready.PushBack(d)
	} else {
		d.pending-- // the caller's task still counts
	}
}

// release ends a task in d, and finishes the directories that this completes.
func (w *walker) release(d *open) {
	for ; d != nil; d = d.parent {
		w.mu.Lock()
		d.pending--
		complete := d.pending == 0
		w.mu.Unlock()
		if !complete {
			return
		}
		d.Leave(w.ctx.Err() == nil)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.done = true
	w.wake.Broadcast()
}
