// Package takeover passes a mount from one process to the next; see docs/internals/takeover.md. What a
// successor needs is mirrored in a mountstate.State before the kernel gets the reply that depends on it.
package takeover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/filelock"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/namespace"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/reply"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// ErrUnflushed ends a Freeze that could not make all changes durable in time.
var ErrUnflushed = errors.New("buffered changes could not be written in time")

// Mount is the parts of a client that a takeover concerns.
type Mount struct {
	Env       *op.Env
	Sessions  *session.Set
	Inodes    *inode.Table
	Caps      *capability.Manager
	Files     *fileio.Files
	Locks     *filelock.Locks
	Namespace *namespace.Namespace
	Replies   *reply.Applier
	// DropStale begins to drop the kernel's pages of a file if they may hide stores or be outdated.
	DropStale func(*inode.Inode)
}

// Prepare does the slow part of a handover while requests are still served: it lets the kernel's names
// time out, and writes the buffers back.
func (m *Mount) Prepare(ctx context.Context) (err error) {
	var until int64
	m.Env.Exclusively(func(*op.Op) {
		m.Env.Leaving = true
		m.Locks.ReturnAll()
		until, err = m.Env.State.NamesUntil, m.resumable()
	})
	if err == nil {
		err = m.awaitNames(ctx, until)
	}
	if err != nil {
		return err
	}
	return m.sync(ctx)
}

// awaitNames waits until the kernel trusts no name any more.
func (m *Mount) awaitNames(ctx context.Context, until int64) error {
	const margin = 100 * time.Millisecond // a timeout begins when its thread applies the reply
	select {
	case <-time.After(time.Duration(min(until-m.Env.Now(), timeouts.Timeout)) + margin):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (m *Mount) sync(ctx context.Context) error {
	if err := m.Files.Flush(ctx); ctx.Err() == nil {
		return err
	}
	return ErrUnflushed
}

func (m *Mount) resumable() error {
	for _, s := range m.Sessions.All() {
		switch _, holder, state := m.Sessions.Net.Rank(s.Rank); {
		case !s.Known():
		case !s.IsOpen() || !s.Usable() || state != clustermap.RankActive || holder != s.Holder:
			return fmt.Errorf("rank %d is not active or does not answer", s.Rank)
		case !s.Understands(wire.TSessionResume):
			return fmt.Errorf("rank %d runs version 0.1.0, which cannot resume a session", s.Rank)
		}
	}
	return nil
}

// Freeze waits for a moment at which nothing would be lost with the process, and then calls exit with
// the client stopped. If exit returns, the client goes on.
func (m *Mount) Freeze(ctx context.Context, exit func() error) error {
	for ; ; time.Sleep(time.Millisecond) {
		if err := m.sync(ctx); err != nil {
			return err
		}
		o := m.Env.BeginExclusive(nil)
		if m.flushed() {
			defer o.End()
			break
		}
		o.End()
	}
	if err := m.resumable(); err != nil {
		return err
	}
	state := m.Env.State
	for in := range m.Inodes.All {
		in.Save()
		m.saveBases(in)
		if in.Saved != nil && in.Unreported() != nil { // for a successor that has no ledger
			in.Saved.ErrorReported = false
			in.Saved.Errors = max(in.Saved.Errors, 1)
		}
	}
	state.Clean = true
	err := exit()
	state.Clean = false
	for in := range m.Inodes.All {
		in.Save()
	}
	return errors.Join(err, state.Pages.Clear())
}

func (m *Mount) flushed() bool {
	for in := range m.Inodes.All {
		if in.Unflushed() || in.Use.Writes() > 0 || in.Dirty.Flushes() > 0 || in.Changes.EarlyTruncate() {
			return false
		}
	}
	mustUndo := func(cl *session.Call) bool { return cl.Abandoned && cl.Req.Op == wire.OpSetlk } // if it is granted
	return !slices.ContainsFunc(m.Sessions.All(), func(s *session.Session) bool { return slices.ContainsFunc(s.Reads(), mustUndo) })
}

// saveBases passes on the bases of mapped pages, unless the caps make them unnecessary.
func (m *Mount) saveBases(in *inode.Inode) {
	r := in.Saved
	if r == nil || !r.Mapped {
		return
	}
	r.HasBases = false
	if r.Current && in.Cap.Pending().Has(caps.FileBuffer) {
		return
	}
	for off, data := range in.Mapping.Bases.All {
		m.Env.State.Pages.Add(mountstate.Page{Ino: in.Ino, Off: off, Data: *data})
	}
	r.HasBases, r.Current = !in.Mapping.HasBaseless(), !in.Mapping.Lost()
}
