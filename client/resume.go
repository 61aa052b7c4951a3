package client

import (
	"context"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/kernelcache"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/snapview"
	"github.com/capstan-fs/capstan/client/internal/takeover"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// The calls in this file pass a mount from one process to the next.

func (c *Client) takeover() *takeover.Mount {
	return &takeover.Mount{Env: c.env, Sessions: c.sessions, Inodes: c.inodes, Caps: c.caps, Files: c.files, Locks: c.locks,
		Namespace: c.names, Replies: c.changes.Replies, DropStale: func(in *inode.Inode) {
			if kernelcache.HidesStores(in) || in.HasStalePages() || in.Mapping.Lost() {
				c.mount().Drop(in, extent.Whole)
			}
		},
	}
}

// Persist makes the client keep state up to date. It is called before the client is mounted.
func (c *Client) Persist(state *mountstate.State) {
	defer c.env.BeginExclusive(nil).End()
	c.env.State, state.Root = state, c.inodes.Root.Ino
	if top := c.snaps.Top; top.Ino != 0 {
		state.Root, *state.InSnapshots = top.Ino, mountstate.InSnapshots{Of: c.inodes.Root.Ino, Live: top.Live}
	}
	c.env.Holders.MirrorIn(state)
	c.env.Losses.MirrorIn(state)
	c.inodes.Root.Save()
	c.sessions.Save()
}

// SaveFile records the number by which the kernel knows an open file.
func (c *Client) SaveFile(f *File, handle uint64) {
	defer c.on(nil, f).End()
	if state := c.env.State; state != nil {
		f.h.Save(state, handle, f.Direct)
		if f.snap != nil {
			f.h.SaveDirectory()
		}
	}
}

// PrepareHandover does the slow part of a handover while requests are still served: it lets the
// kernel's names time out and writes buffers back. CancelHandover undoes it.
func (c *Client) PrepareHandover(ctx context.Context) error { return c.takeover().Prepare(ctx) }

// CancelHandover returns to normal service.
func (c *Client) CancelHandover() { c.env.Exclusively(func(*op.Op) { c.env.Leaving = false }) }

// Freeze waits for a moment at which nothing would be lost with the process, and then calls exit
// with the client stopped. If exit returns, the client goes on.
func (c *Client) Freeze(ctx context.Context, exit func() error) error {
	return c.takeover().Freeze(ctx, exit)
}

// Resumption continues the sessions of a mount's previous process. The steps are Resume, Files,
// Connect and Finish.
type Resumption struct {
	c     *Client
	r     *takeover.Resumption
	state *mountstate.State
}

// Resume makes a client of the state that a process has left.
func Resume(cfg Config, state *mountstate.State) *Resumption {
	next := cfg.Identity.Bind(state.Instance().Successor())
	state.Generation, state.Num = state.Generation+1, next.Num
	c := newClient(cfg, next)
	if state.InSnapshots.Of != 0 {
		c.snaps.Top = snapview.Top{Ino: state.Root, Live: state.InSnapshots.Live}
	}
	return &Resumption{c, c.takeover().Resume(state), state}
}

// Client returns the client, which serves no call before Finish.
func (r *Resumption) Client() *Client { return r.c }

// Files reopens the predecessor's files and returns them by handle. The client must have its
// Notifier.
func (r *Resumption) Files() map[uint64]*File {
	files := map[uint64]*File{}
	for n, h := range r.r.Handles() {
		files[n] = fileOf(h)
	}
	restoreSnapshots(r.c, r.state, files)
	return files
}

// Connect asks the ranks for the sessions and waits for their replies. The kernel's attributes must
// have been invalidated. inFlight are the requests that will be repeated.
func (r *Resumption) Connect(ctx context.Context, inFlight []*mountstate.Progress) error {
	return r.r.Connect(ctx, inFlight)
}

// Finish puts the sessions to use. The client must have its Notifier.
func (r *Resumption) Finish(ctx context.Context) error {
	err := r.r.Finish(ctx)
	if err == nil {
		r.c.ticking.Go(r.c.runTicks)
	}
	return err
}

// EndSessions frees the caps and locks of a mount whose process has died and has no successor. It
// resumes each session, which fences the dead process, and closes it. The kernel's attributes must
// have been invalidated.
func EndSessions(ctx context.Context, cfg Config, state *mountstate.State) error {
	r := Resume(cfg, state)
	defer r.c.abandon()
	if err := r.Connect(ctx, nil); err != nil {
		return err
	}
	return r.r.End(ctx)
}

// EntryOf returns the entry of an inode that a request of the previous process made or linked.
func (c *Client) EntryOf(k *Caller, ino wire.Ino) (Entry, error) {
	o := c.env.Begin(k)
	defer o.End()
	in := c.inodes.LockBy(o, c.inodes.Ensure, ino)
	if in == nil {
		return Entry{}, syscall.ESTALE
	}
	in.Ref()
	defer in.Unref()
	if err := c.requests.Fetch(o, in, inode.StatMask); err != nil {
		return Entry{}, err
	}
	return c.names.Entry(o, in)
}

// OpenCreated opens the file of such an entry. Its creator needs no permission.
func (c *Client) OpenCreated(ino wire.Ino, flags uint32) *File {
	o := c.env.Begin(nil)
	defer o.End()
	return fileOf(c.files.NewHandle(c.inodes.LockBy(o, c.inodes.Ensure, ino), fileio.ModeOf(flags)))
}
