package inode_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// damage breaks a rule, given an open file with four buffered bytes.
type damage func(w *ct.World, in *inode.Inode)

// caught asserts that unlock panics with the rule.
func caught(t *testing.T, rule string, exclusive bool, apply damage, unlock func(*op.Op)) {
	ct.Run(t, func(w *ct.World) {
		w.AddFiles()
		in := w.File(7, ct.Sole)
		w.Write(w.Open(in, syscall.O_WRONLY), "data", 0).Ends(nil)
		o := w.Env.BeginExclusive(nil)
		o.SetExclusive(exclusive)
		in.Lock(o)
		apply(w, in)
		defer func() {
			got := recover()
			if !strings.Contains(fmt.Sprint(got), rule) {
				w.Errorf("the unlock panicked with %v, want %q", got, rule)
			}
			w.Sessions.Closing = true // which ends the checks
			o.End()
		}()
		unlock(o)
	})
}

func wait(o *op.Op) { o.Unlocked(func() {}) }

func TestEachUnlockFindsABrokenInode(t *testing.T) {
	for rule, apply := range map[string]damage{
		"buffered data needs Fb or Fw": func(_ *ct.World, in *inode.Inode) { in.Cap.Drop(caps.FileBuffer | caps.FileWr) },
		"dirty attributes need Fw": func(w *ct.World, in *inode.Inode) {
			w.Data.Drop(in)
			in.Cap.Drop(capstate.WriteBits)
		},
		"within the file's size": func(_ *ct.World, in *inode.Inode) { in.AssumeSize(3) },
		"before the file's creation": func(w *ct.World, in *inode.Inode) {
			in.Changes.BeginCreation(&session.Call{})
			in.Buffer.Launch(in.Buffer.Objects[0])
		},
		"unsent data ages":              func(_ *ct.World, in *inode.Inode) { in.Buffer.BeginFlush() },
		"ticks visit a file":            func(w *ct.World, in *inode.Inode) { w.Inodes.Active.Remove(in) },
		"only a revoke keeps":           func(_ *ct.World, in *inode.Inode) { in.Cap.Relinquish(caps.FileRd) },
		"issued caps are implemented":   func(_ *ct.World, in *inode.Inode) { in.Cap.IssueRevoked(caps.AuthExcl) },
		"each handle has a reference":   func(_ *ct.World, in *inode.Inode) { in.Unref() },
		"no more handles are closed":    func(_ *ct.World, in *inode.Inode) { in.Use.Close(capstate.Opens{Read: 1}) },
		"no more requests end":          func(_ *ct.World, in *inode.Inode) { in.Changes.EndAttrs() },
		"a resent flush is in flight":   func(_ *ct.World, in *inode.Inode) { in.Dirty.FlushReplayed() },
		"an inline file has no buffer":  func(_ *ct.World, in *inode.Inode) { in.Inline.BeginSend() },
		"only an inline file has":       func(_ *ct.World, in *inode.Inode) { in.Inline.Cache([]byte("x")) },
		"one sync of the kernel's size": func(_ *ct.World, in *inode.Inode) { in.Kernel.EndSync(0) },
		"no more of a guess":            func(_ *ct.World, in *inode.Inode) { in.Guess.Use(1, 0) },
		"expiries and changes end":      func(_ *ct.World, in *inode.Inode) { in.AsDir().Timeouts.Resume() },
		"a mapping needs a handle":      func(_ *ct.World, in *inode.Inode) { in.Mapping = &inode.Mapping{} },
		"may be evicted is clean":       func(_ *ct.World, in *inode.Inode) { (&inode.List{OnlyUnused: true}).Push(in) },
		"complete only under Fs": func(_ *ct.World, in *inode.Inode) {
			in.AsDir().Names.LearnAll(nil)
			in.Cap.Drop(caps.FileShared)
		},
		"a held lock has a type and a range": func(_ *ct.World, in *inode.Inode) {
			in.Locks.Grant(in.LockMirror(), wire.FileLock{Type: wire.LockWrite, Start: 9, End: 1})
		},
	} {
		t.Run(rule, func(t *testing.T) {
			caught(t, rule, false, apply, func(o *op.Op) { o.Unlock(0) })
			caught(t, rule, false, apply, wait)
			caught(t, rule, true, apply, wait)
		})
	}
}

func TestAnExclusiveOperationFindsOwnersThatDisagree(t *testing.T) {
	for rule, apply := range map[string]damage{
		"a session counts its caps":   func(_ *ct.World, in *inode.Inode) { in.At.Caps.Add(1) },
		"write-back lists exactly":    func(w *ct.World, in *inode.Inode) { w.Data.Files.Remove(in) },
		"the budget counts the bytes": func(_ *ct.World, in *inode.Inode) { in.Buffer = nil },
		"a session keeps each flush": func(w *ct.World, in *inode.Inode) {
			w.Data.Drop(in)
			w.Caps.NewUpdate(in) // and never sends it
		},
		"in the order of their tids": func(_ *ct.World, in *inode.Inode) {
			for range 2 {
				in.At.NumberFrom(0)
				in.At.SendUpdate(&wire.CapUpdate{Dirty: caps.FileWr}, true)
			}
		},
	} {
		t.Run(rule, func(t *testing.T) { caught(t, rule, true, apply, wait) })
	}
}
