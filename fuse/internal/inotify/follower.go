// Package inotify decides which events the inotify watches on a mount are to get for the changes of other
// hosts. Package replay makes the kernel raise them. See docs/internals/kernel.md.
//
//	/proc ── finder.go ──▶ follower.go ◀── changes and gaps ── client
//	                        │      │
//	          memory.go, held.go   └──▶ Kernel ── anchors.go
package inotify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/base/changes"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

const (
	eventsAtOnce = 256
	// clockSlack is how far the clocks of other hosts may be behind.
	clockSlack = time.Second
	retryPause = 10 * time.Second
)

// Client is what a Follower needs of the cluster.
type Client interface {
	// Changes is false for an inode in a snapshot.
	Changes(wire.Ino) bool
	Watch(wire.Ino, *changes.Queue)
	Unwatch(wire.Ino, *changes.Queue)
	Survey(ctx context.Context, ino wire.Ino, limit int) ([]changes.Entry, error)
}

// Kernel raises events. Only the goroutine of Follower.Run calls it.
type Kernel interface {
	Inode(node uint64) wire.Ino
	// Path names a node for people.
	Path(node uint64) string
	// Replay may return ErrHeldBack.
	Replay(at Handle, c wire.Change) error
	// Arrive tries again to raise an arrival that was held back, and may return ErrHeldBack too.
	Arrive(at Handle, c wire.Change) error
	// Rename replays c, whose inode had another name in a watched directory.
	Rename(from Handle, name string, to Handle, c wire.Change) error
	// Rest closes what those have left open.
	Rest()
}

// Stats are for metrics.
type Stats struct {
	Followed, Suspended int64
	Replayed, Failed    uint64
}

// Follower serves the watches of one mount.
type Follower struct {
	client Client
	kernel Kernel
	log    zerolog.Logger

	finder  *finder
	queue   *changes.Queue
	memory  *memory
	watches map[wire.Ino]*watch
	held    map[watchedName]*heldArrival
	saved   *mountstate.Inotify

	followed, suspended atomic.Int64
	replayed, failed    atomic.Uint64
	handling            atomic.Bool
}

type watch struct {
	handles []Handle  // a directory may have several node ids
	since   time.Time // it did not exist before
	retryAt time.Time // zero while it is subscribed
	retried bool
	warned  bool
	removed bool
}

// New returns the follower of the mount with the device number dev. state may be nil.
func New(c Client, k Kernel, dev uint64, state *mountstate.State, log zerolog.Logger) *Follower {
	f := &Follower{client: c, kernel: k, finder: newFinder(dev), queue: changes.NewQueue(), watches: map[wire.Ino]*watch{},
		held: map[watchedName]*heldArrival{}, log: log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Minute})}
	if state == nil {
		f.saved, f.memory = &mountstate.Inotify{}, newMemory(nil)
	} else {
		f.saved, f.memory = state.Inotify, newMemory(&state.WatchedNames)
	}
	if f.saved.Searched == 0 {
		f.saved.Searched = time.Now().UnixNano()
	}
	return f
}

// NoteCaller says that a thread has sent the mount a request.
func (f *Follower) NoteCaller(thread uint32) { f.finder.noteCaller(thread) }

// Behind reports whether changes have arrived that are not replayed yet.
func (f *Follower) Behind() bool { return !f.queue.Empty() || f.handling.Load() }

// Stats returns the present ones.
func (f *Follower) Stats() Stats {
	return Stats{Followed: f.followed.Load(), Suspended: f.suspended.Load(), Replayed: f.replayed.Load(), Failed: f.failed.Load()}
}

// Run returns when ctx ends.
func (f *Follower) Run(ctx context.Context) {
	searches := make(chan search)
	go f.finder.run(ctx, searches)
	searched := time.Unix(0, f.saved.Searched)
	retry := time.NewTimer(firstHeldPause)
	defer retry.Stop()
	for {
		select {
		case <-retry.C:
			if f.retryHeld() {
				retry.Reset(0)
			} else {
				retry.Reset(firstHeldPause)
			}
		case s := <-searches:
			f.addWatches(ctx, s, searched)
			if s.complete {
				searched = s.began
				f.review(s)
			}
		case <-f.queue.Ready():
			f.handling.Store(true)
			f.handle(ctx, f.queue.Take(eventsAtOnce))
			f.handling.Store(false)
		case <-ctx.Done():
			return
		}
	}
}

func (f *Follower) addWatches(ctx context.Context, s search, since time.Time) {
	for handle := range s.handles {
		ino := f.kernel.Inode(handle.Node)
		switch w := f.watches[ino]; {
		case !f.client.Changes(ino):
		case w == nil:
			f.watches[ino] = &watch{handles: []Handle{handle}, since: since}
			f.client.Watch(ino, f.queue)
		case !slices.Contains(w.handles, handle):
			w.handles = append(w.handles, handle)
			if err := f.replayRecent(ctx, ino, handle, since); err != nil {
				f.suspend(ino, w, err)
			}
		}
	}
}

// replayRecent serves a new watch on a further node of a directory. The memory is that of the other nodes.
func (f *Follower) replayRecent(ctx context.Context, ino wire.Ino, handle Handle, since time.Time) error {
	survey, err := f.client.Survey(ctx, ino, maxNames)
	if err != nil {
		return fmt.Errorf("survey: %w", err)
	}
	defer f.kernel.Rest()
	for _, c := range newMemory(nil).missed(ino, survey, wire.TimeOf(since.Add(-clockSlack))) {
		err = cmp.Or(f.replayOn(ino, handle, c), err)
	}
	return err
}

// review follows a complete search. It drops the watches that have ended, and retries those that have failed.
func (f *Follower) review(s search) {
	var followed, suspended int64
	covered := s.began
	for ino, w := range f.watches {
		w.handles = slices.DeleteFunc(w.handles, func(h Handle) bool { return !s.handles[h] })
		switch {
		case len(w.handles) == 0:
			f.client.Unwatch(ino, f.queue)
			delete(f.watches, ino)
		case w.removed:
		case w.retryAt.IsZero():
			followed++
			if f.memory.byInode[ino] == nil && w.since.Before(covered) { // it awaits its first survey
				covered = w.since
			}
		default:
			suspended++
			if s.began.After(w.retryAt) {
				w.retryAt = time.Time{}
				w.retried = true
				f.client.Watch(ino, f.queue)
			}
		}
	}
	for ino := range f.memory.byInode {
		if f.watches[ino] == nil {
			f.memory.forget(ino)
		}
	}
	f.saved.Searched = covered.UnixNano()
	f.followed.Store(followed)
	f.suspended.Store(suspended)
}

func (f *Follower) handle(ctx context.Context, events []changes.Event) {
	defer f.kernel.Rest()
	for ; len(events) > 0 && ctx.Err() == nil; events = events[1:] {
		switch e, w := &events[0], f.watches[events[0].Watched]; {
		case w == nil || w.removed:
		case e.Removed():
			f.remove(e.Watched, w, e.Local)
		case e.Errno != 0:
			f.suspend(e.Watched, w, syscall.Errno(e.Errno))
		case e.Gap:
			f.catchUp(ctx, e.Watched, w)
		case e.Local: // the kernel has raised its events (IN5)
			f.supersede(e.Watched, e.Change)
			f.memory.note(e.Watched, e.Change)
		case changes.IsRename(events) && f.rename(e, &events[1]):
			events = events[1:]
		default:
			f.replay(e.Watched, w, e.Change)
		}
	}
}

func (f *Follower) replay(ino wire.Ino, w *watch, c wire.Change) {
	f.supersede(ino, c)
	var err error
	for _, handle := range w.handles {
		err = errors.Join(err, f.replayOn(ino, handle, c))
	}
	f.replayedAs(ino, w, c, err)
}

func (f *Follower) replayOn(ino wire.Ino, handle Handle, c wire.Change) error {
	err := f.kernel.Replay(handle, c)
	if errors.Is(err, ErrHeldBack) {
		f.holdBack(ino, c)
		return nil
	}
	return err
}

// replayedAs leaves a change that has failed to the next survey.
func (f *Follower) replayedAs(ino wire.Ino, w *watch, c wire.Change, err error) {
	if err != nil {
		f.failed.Add(1)
		f.suspend(ino, w, fmt.Errorf("replay the changes %#x of %q: %w", c.Kinds, c.Name, err))
		return
	}
	f.replayed.Add(1)
	f.memory.note(ino, c)
}

// rename reports false if the two names must be replayed separately.
func (f *Follower) rename(from, to *changes.Event) bool {
	source, target := f.watches[from.Watched], f.watches[to.Watched]
	if target == nil || len(source.handles)+len(target.handles) != 2 {
		return false
	}
	if f.kernel.Rename(source.handles[0], from.Change.Name, target.handles[0], to.Change) != nil {
		return false
	}
	f.supersede(from.Watched, from.Change)
	f.supersede(to.Watched, to.Change)
	f.replayedAs(from.Watched, source, from.Change, nil)
	f.replayedAs(to.Watched, target, to.Change, nil)
	return true
}

// remove also reports the entries whose removal fell into a gap.
func (f *Follower) remove(ino wire.Ino, w *watch, local bool) {
	if !local {
		for name, r := range f.memory.byInode[ino] {
			if name != "" {
				f.replay(ino, w, wire.Change{Kinds: wire.ChangeRemoved, Name: name, Type: r.Type})
			}
		}
		f.replay(ino, w, wire.Change{Kinds: wire.ChangeRemoved, Ino: ino})
	}
	w.removed = true
	f.memory.forget(ino)
}

// suspend has a watch subscribed and surveyed again later.
func (f *Follower) suspend(ino wire.Ino, w *watch, cause error) {
	if w.retryAt.IsZero() {
		w.retryAt = time.Now().Add(retryPause)
	}
	// ESTALE usually means that the inode's removal is about to be reported.
	if w.warned || errors.Is(cause, syscall.ESTALE) && !w.retried {
		return
	}
	w.warned = true
	text := "an inotify watch misses the changes of other hosts: it will be tried again"
	if errors.Is(cause, syscall.ENOSPC) {
		text = "an inotify watch misses the changes of other hosts: the mount or the rank has too many watches"
	}
	f.log.Warn().Err(cause).Stringer("ino", ino).Str("path", f.kernel.Path(w.handles[0].Node)).Msg(text)
}

// catchUp replays what a gap has hidden (IN3).
func (f *Follower) catchUp(ctx context.Context, ino wire.Ino, w *watch) {
	f.kernel.Rest() // the survey may wait for ranks
	began, failures := time.Now(), f.failed.Load()
	survey, err := f.client.Survey(ctx, ino, maxNames)
	if err != nil {
		f.suspend(ino, w, fmt.Errorf("survey: %w", err))
		return
	}
	for i, c := range f.memory.missed(ino, survey, wire.TimeOf(w.since.Add(-clockSlack))) {
		f.replay(ino, w, c)
		if i%eventsAtOnce == eventsAtOnce-1 {
			f.kernel.Rest()
		}
		if ctx.Err() != nil {
			return
		}
	}
	if f.failed.Load() != failures {
		return
	}
	w.since = began
	if !f.memory.adopt(ino, survey) {
		f.log.Warn().Str("path", f.kernel.Path(w.handles[0].Node)).Int("limit", maxNames).
			Msg("the watched directories have too many entries: after a failover, inotify may miss changes in this one")
	}
}
