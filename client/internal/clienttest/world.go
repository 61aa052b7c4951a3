// Package clienttest surrounds a component of the client with what it needs in a test: the components
// below it, scripted ranks and an object store in memory. A test runs in a synctest bubble, so its
// clock is virtual, and with the checks of the lock order and of the invariants.
package clienttest

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/invariant"
	"github.com/capstan-fs/capstan/wire"
)

func init() {
	lock.Check()
	invariant.Enable()
}

// Caps of a client that only looks, of a reader, and of a file's only user.
const (
	Shared = caps.AllShared
	Reader = Shared | caps.FileRd | caps.FileCache
	Sole   = Reader | caps.FileWr | caps.FileAppend | caps.FileBuffer | caps.FileExcl
)

// ObjectSize is that of all files.
const ObjectSize = 64 << 10

// World is one client's sessions, inodes and requests. The methods Add* put further layers on them.
// Each method returns when all goroutines have come to rest, so a test may then use any state.
type World struct {
	*testing.T
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Requests *request.Sender
	Root     *inode.Inode
	Caller   op.Caller // of the operations that follow
	Ranks
	Layers

	notesMu sync.Mutex
	notes   []string
}

// Run runs a test with a session open to rank 0.
func Run(t *testing.T, test func(*World)) {
	synctest.Test(t, func(t *testing.T) {
		w := Unconnected(t)
		w.Alone(func(*op.Op) { w.Inodes.Root = w.Inodes.Ensure(wire.RootIno) })
		w.Root = w.Cache(DirStat(wire.RootIno, Shared))
		test(w)
	})
}

// Unconnected returns a world without a session or an inode. It needs a bubble.
func Unconnected(t *testing.T) *World {
	w := &World{T: t, Env: op.NewEnv(zerolog.Nop(), func() int64 { return time.Now().UnixNano() })}
	w.changed, w.links, w.receivedBy = make(chan struct{}), map[wire.Rank]*link{}, map[wire.Message]wire.Rank{}
	w.Sessions = &session.Set{Env: w.Env, Net: &w.Ranks, Cache: sessionCache{w: w}, Life: 1, Instance: session.NewInstance(nil)}
	w.Inodes = inode.NewTable(w.Env, w.Sessions)
	w.Inodes.WantedDelay = int64(5 * time.Second)
	w.Requests = &request.Sender{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Replies: attrReplies{w.Inodes},
		HeardAt: func(in *inode.Inode, s *session.Session) bool { in.At = s; return true }}
	w.Env.BeforeWait, w.Env.AfterUnlock = w.Sessions.BeforeWait, w.Sessions.Flush
	t.Cleanup(w.Sessions.Stop)
	return w
}

// Stat describes a regular file with a cap.
func Stat(ino wire.Ino, bits caps.Bits) *wire.InodeStat {
	st := &wire.InodeStat{Ino: ino, Valid: wire.MaskAll, HasXattrs: true, Embedded: true, ObjectSize: ObjectSize,
		Attr: wire.Attr{Mode: syscall.S_IFREG | 0o644, Nlink: 1}, Cap: &wire.Cap{ID: uint64(ino), Seq: 1, Pending: bits}}
	if bits.Has(caps.FileWr) {
		st.Cap.MaxSize = 1 << 30
	}
	return st
}

// DirStat describes a directory with a cap.
func DirStat(ino wire.Ino, bits caps.Bits) *wire.InodeStat {
	st := Stat(ino, bits)
	st.Attr.Mode, st.ObjectSize = syscall.S_IFDIR|0o755, 0
	return st
}

// Cache puts an inode into the cache, as a reply would.
func (w *World) Cache(st *wire.InodeStat) (in *inode.Inode) {
	w.Alone(func(*op.Op) {
		in = w.Inodes.Ensure(st.Ino)
		apply(in, st)
	})
	return in
}

func apply(in *inode.Inode, st *wire.InodeStat) {
	defer in.Refreshed(in.Cap.Issued(), st)
	in.Merge(st)
	if st.Cap == nil {
		return
	}
	if in.Cap.ID() == 0 {
		in.At.Caps.Add(1)
	}
	in.Cap.Apply(st.Cap, false)
	in.Cap.Settle()
	in.PublishFs()
}

// File caches an empty file, which was last seen in the root as "f" and its number.
func (w *World) File(ino wire.Ino, bits caps.Bits) *inode.Inode {
	in := w.Cache(Stat(ino, bits))
	in.Locate(wire.RootIno, fmt.Sprintf("f%d", ino))
	return in
}

// Session opens the one with a rank.
func (w *World) Session(rank wire.Rank) *session.Session {
	defer synctest.Wait()
	return w.Sessions.With(rank)
}

// Pass lets virtual time go by.
func (w *World) Pass(d time.Duration) {
	w.Alone(func(*op.Op) {}) // orders what the test has done before the operations of timers
	time.Sleep(d)
	synctest.Wait()
}

// Alone runs an exclusive operation that does not wait for the test.
func (w *World) Alone(f func(*op.Op)) {
	w.Env.Exclusively(f)
	synctest.Wait()
}

// With runs an operation that does not wait for the test, with in locked unless it is nil.
func (w *World) With(in *inode.Inode, f func(*op.Op)) {
	w.Helper()
	w.Go(in, func(o *op.Op) error { f(o); return nil }).Ends(nil)
}

// Operation is one that may wait.
type Operation struct {
	w      *World
	cancel chan struct{}
	ended  bool
	err    error
}

// Go begins an operation, with in locked unless it is nil.
func (w *World) Go(in *inode.Inode, f func(*op.Op) error) *Operation {
	x, caller := &Operation{w: w, cancel: make(chan struct{})}, w.Caller
	caller.Cancel = x.cancel
	go func() {
		o := w.Env.Begin(&caller)
		defer o.End()
		if in != nil {
			in.Lock(o)
		}
		x.err, x.ended = f(o), true
	}()
	synctest.Wait()
	return x
}

// Kill sends the caller a fatal signal.
func (x *Operation) Kill() *Operation {
	close(x.cancel)
	synctest.Wait()
	return x
}

// Waits asserts that the operation has not ended.
func (x *Operation) Waits() *Operation {
	x.w.Helper()
	if x.ended {
		x.w.Fatalf("the operation did not wait, and returned %v", x.err)
	}
	return x
}

// Ends asserts that it has ended with want.
func (x *Operation) Ends(want error) {
	x.w.Helper()
	if !x.ended {
		x.w.Fatalf("the operation still waits, want %v", want)
	} else if !errors.Is(x.err, want) {
		x.w.Fatalf("the operation returned %v, want %v", x.err, want)
	}
}

// Note records a call of a fake.
func (w *World) Note(format string, args ...any) {
	w.notesMu.Lock()
	defer w.notesMu.Unlock()
	w.notes = append(w.notes, fmt.Sprintf(format, args...))
}

// Noted asserts what was recorded since the last call.
func (w *World) Noted(want ...string) {
	w.notesMu.Lock()
	defer w.notesMu.Unlock()
	w.Helper()
	if !slices.Equal(w.notes, want) {
		w.Errorf("calls: got %q, want %q", w.notes, want)
	}
	w.notes = nil
}

// Equal asserts a value.
func Equal[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// Err drops the result of a call.
func Err[T any](_ T, err error) error { return err }
