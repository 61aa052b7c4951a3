package takeover_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/filelock"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/takeover"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

func mountOf(w *ct.World) *takeover.Mount {
	w.AddFiles()
	return &takeover.Mount{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Caps: w.Caps, Files: w.Files,
		Locks:     &filelock.Locks{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests},
		DropStale: func(*inode.Inode) {}}
}

func newState(t *testing.T) *mountstate.State {
	state, err := mountstate.New()
	if err != nil {
		t.Fatal(err)
	}
	state.Root, state.Life, state.Generation, state.Sessions[0] = wire.RootIno, 1, 1, mountstate.SessionOpen
	return state
}

// step runs a step of a takeover, which takes its own locks.
func step(w *ct.World, f func(context.Context) error) *ct.Operation {
	return w.Go(nil, func(o *op.Op) (err error) {
		o.Unlocked(func() { err = f(w.Context()) })
		return err
	})
}

func TestFreezeExitsOnlyWhenNothingWouldBeLost(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		m, state, in := mountOf(w), newState(t), w.File(7, ct.Sole)
		w.Env.State = state
		in.KernelRef()
		w.Buffer(in, "data", 0)
		ct.Equal(w, "a crash would lose data", in.Saved.Unsynced, true)
		x := step(w, func(ctx context.Context) error {
			return m.Freeze(ctx, func() error {
				w.Note("clean: %v, unsynced: %v, stored: %s", state.Clean, in.Saved.Unsynced, w.Objects.Of(7, 0))
				return syscall.ENOEXEC
			})
		}).Waits()
		w.Deliver(0, &wire.Safe{Tid: ct.One[*wire.CapUpdate](w).FlushTid})
		x.Ends(syscall.ENOEXEC)
		w.Noted("clean: true, unsynced: false, stored: data")
		ct.Equal(w, "clean while the client goes on", state.Clean, false)
	})
}

func TestHandoverIsRefusedWhileARankDoesNotAnswer(t *testing.T) {
	ct.Run(t, func(w *ct.World) {
		m := mountOf(w)
		w.Env.State = newState(t)
		w.Pass(ct.Validity)
		ct.Equal(w, "error", fmt.Sprint(m.Prepare(w.Context())), "rank 0 is not active or does not answer")
	})
}

// evictions stands in for package recovery.
type evictions struct {
	session.Cache
	w *ct.World
}

func (e evictions) Evicted(_ *op.Op, inherit bool) { e.w.Note("evicted, inherit: %v", inherit) }

// resume takes over from a process that had inode 7 open as handle 3.
func resume(w *ct.World, state *mountstate.State, inFlight []*mountstate.Progress, m wire.SessionResumed) *inode.Handle {
	state.Files.Add(mountstate.File{Handle: 3, Ino: 7, Life: 1, Write: true})
	w.Sessions.Cache = evictions{w.Sessions.Cache, w}
	r := mountOf(w).Resume(state)
	h := r.Handles()[3]
	x := step(w, func(ctx context.Context) error { return r.Connect(ctx, inFlight) })
	w.Pass(time.Second)
	ask := ct.One[*wire.SessionResume](w)
	ct.Equal(w, "open files", ask.Open, []wire.Ino{7})
	w.Deliver(0, &wire.SessionResumed{Attempt: ask.Attempt - 1}) // for the predecessor
	x.Waits()
	m.Attempt = ask.Attempt
	w.Deliver(0, &m, &wire.SessionOpened{ValidityMs: 60_000})
	x.Ends(nil)
	step(w, r.Finish).Ends(nil)
	return h
}

func TestSuccessorReportsWhatDiedWithItsPredecessor(t *testing.T) {
	for _, c := range []struct {
		file  mountstate.Inode
		known bool
		want  error
	}{
		{mountstate.Inode{Dirty: true}, true, nil}, // the rank recovers the size
		{mountstate.Inode{Dirty: true}, false, op.ErrLost},
		{mountstate.Inode{Unsynced: true}, true, op.ErrLost},
		{mountstate.Inode{Errors: 1, Errno: uint32(syscall.ENOSPC)}, true, syscall.ENOSPC},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, state := ct.Unconnected(t), newState(t)
			c.file.Ino, c.file.Lookups, c.file.Mode = 7, 1, syscall.S_IFREG
			c.file.Nlink = 1
			state.Inodes.Add(c.file)
			h := resume(w, state, nil, wire.SessionResumed{Known: c.known})
			w.Env.Exclusively(func(o *op.Op) {
				if err := h.FsyncError(o); !errors.Is(err, c.want) {
					t.Errorf("%+v: fsync returns %v", c, err)
				}
			})
			if c.known {
				w.Noted()
			} else {
				w.Noted("evicted, inherit: false")
			}
		})
	}
}

func TestRequestsInFlightRunOnceAtMost(t *testing.T) {
	for known, want := range map[bool][]mountstate.Stage{
		true:  {mountstate.Applied, mountstate.Repeatable},
		false: {mountstate.Uncertain, mountstate.Uncertain},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := ct.Unconnected(t)
			sent := []*mountstate.Progress{{Tid: 1, Stage: mountstate.Sent}, {Tid: 2, Stage: mountstate.Sent}}
			resume(w, newState(t), sent, wire.SessionResumed{Known: known, Applied: []wire.AppliedRequest{{Tid: 1}}})
			ct.Equal(w, "stages", []mountstate.Stage{sent[0].Stage, sent[1].Stage}, want)
		})
	}
}

func TestLocksAreKeptAndUnlocksSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, state := ct.Unconnected(t), newState(t)
		held, unlock := wire.FileLock{Type: wire.LockWrite, Owner: 5, End: 9}, wire.FileLock{Owner: 6, End: 9}
		state.Locks.Add(heldlocks.Record(7, &held))
		state.Locks.Add(heldlocks.Record(7, &unlock))
		h := resume(w, state, nil, wire.SessionResumed{Known: true})
		ct.Equal(w, "held", slices.Collect(h.Inode.Locks.All()), []wire.FileLock{held})
		r := w.AskedAll(wire.OpOpen, wire.OpSetlk)[1]
		ct.Equal(w, "sent", r.Lock, unlock)
		ct.Equal(w, "its tid is above those of the predecessor", r.Tid&^wire.ReadTid > 1<<40, true)
	})
}
