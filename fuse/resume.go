package fuse

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// Succession makes a mount able to outlive its process.
type Succession struct {
	State *mountstate.State
	// The guard starts this program as a successor with this command line and environment.
	Command, Env []string
	// Reporter is the command line that it starts instead if the mount gets no successor.
	Reporter []string
	// Restart makes it do so after a crash, and not only after a takeover that failed half way.
	Restart bool
}

// Resume serves a mount whose previous process has ended. cfg.Client is that of sessions.
// After an error the process must exit, which leaves the mount to the previous guard.
func Resume(ctx context.Context, cfg Config, from *guard.Inheritance, sessions *client.Resumption) (*Server, error) {
	s, o, err := newServer(cfg)
	if err != nil {
		return nil, err
	}
	state := cfg.Succession.State
	s.point.dev = state.Dev
	if s.dev, err = openDevice(from.Device, s.fs.served(), deviceOptions(cfg, o), cfg.Log, s.abortFailed); err != nil {
		return nil, err
	}
	inFlight, err := s.dev.inherit(state, finishing{s.fs}, deviceOptions(cfg, o))
	if err != nil {
		return nil, err
	}
	s.grows.Store(state.Grows)
	kernel := s.attach(o)
	if err := s.attachInotify(cfg, o); err != nil {
		return nil, err
	}
	s.fs.mounted.reread()
	s.fs.restore(state, sessions, inFlight)
	for _, in := range state.Inodes.All() {
		kernel.Attrs(in.Ino)
	}
	if err := sessions.Connect(ctx, inFlight.progress()); err != nil {
		return nil, fmt.Errorf("resume the session: %w", err)
	}
	if s.guard, err = guard.StartFor(s.point.dir, state.Dev); err != nil {
		return nil, fmt.Errorf("start a guard: %w", err)
	}
	from.Dismiss()
	s.armGuard()
	if err := sessions.Finish(ctx); err != nil {
		return nil, fmt.Errorf("resume the session: %w", err)
	}
	inFlight.repeat()
	go s.serve()
	go func() { // an inherited request may hold the lock of the root
		if err := s.startInotify(); err != nil {
			s.log.Error().Err(err).Msg("inotify no longer reports the changes of other hosts")
		}
	}()
	return s, nil
}

// persist begins to mirror the tables of the file system.
func (fs *fileSystem) persist(state *mountstate.State) {
	fs.fhs.savedOwners, fs.places.saved = &state.Owners, &state.Dirs
	if fs.folds {
		state.Unfold = fs.unfold
	}
}

func (fs *fileSystem) restore(state *mountstate.State, sessions *client.Resumption, inFlight *inherited) {
	fs.places.restore()
	fs.aliases.restore(state.Inodes.All())
	for _, f := range state.Files.All() {
		if inFlight.has(f.Handle) { // its open has no reply yet, and is repeated
			state.Files.Remove(f)
		}
	}
	for fh, f := range sessions.Files() {
		h := fs.fhs.add(fh, f)
		h.closed = true // it may be
		h.inherited = true
		h.reads.Store(true)
	}
	restoreFlock := func(owner uint64, flock bool) {
		if h := fs.fhs.get(owner); h != nil && flock {
			h.flock = owner
			fs.fhs.lockers.add(h)
		}
	}
	for _, l := range state.Locks.All() {
		restoreFlock(l.Owner, l.Flock)
	}
	for _, holder := range state.Holders.All() { // a lost lock ends with the RELEASE too
		restoreFlock(holder.Owner, holder.Flock)
	}
	for _, saved := range state.Owners.All() {
		if h := fs.fhs.get(saved.Handle); h != nil {
			h.took(saved.Owner)
			fs.fhs.lockers.add(h)
		}
		state.Owners.Remove(saved)
	}
}

// save mirrors a change of s. The caller holds mu.
func (t *places) save(id uint64, s *shown) {
	if t.saved == nil {
		return
	}
	if s.saved == nil {
		s.saved = t.saved.Add(mountstate.Dir{Node: id})
	}
	s.saved.Lookups, s.saved.Parent = s.n, s.at.dir
	s.saved.Name.Set(s.at.name)
}

func (t *places) restore() {
	var ambiguous []place
	for _, r := range t.saved.All() {
		at := place{r.Parent, r.Name.String()}
		t.all[r.Node] = &shown{at: at, n: r.Lookups, saved: r}
		if _, taken := t.at[at]; taken || at.dir == 0 || at == nowhere {
			ambiguous = append(ambiguous, at)
		}
		t.at[at] = r.Node
		if r.Node>>inoBits != 0 {
			t.ids[t.ino(r.Node)] = append(t.ids[t.ino(r.Node)], r.Node)
		}
	}
	// Another host rebound the name, and the next lookup tells which directory the kernel has there.
	for _, at := range ambiguous {
		delete(t.at, at)
	}
}

// restore notes that the kernel has files under names that are not known.
func (a *aliases) restore(inodes []*mountstate.Inode) {
	if a == nil {
		return
	}
	for _, in := range inodes {
		a.byNode[uint64(in.Ino)] = &aliasedFile{node: uint64(in.Ino), lookups: in.Lookups, overflow: true}
	}
}

func (s *Server) successor() guard.Successor {
	return guard.Successor{Command: s.succession.Command, Reporter: s.succession.Reporter, Env: s.succession.Env,
		Device: s.dev.fd, State: s.succession.State.FD()}
}

func (s *Server) armGuard() {
	arm := s.guard.Watch
	if s.succession.Restart {
		arm = s.guard.Arm
	}
	if err := arm(s.successor()); err != nil {
		s.log.Error().Err(err).Msg("a crash of the mount will be neither repaired nor reported")
	}
}

// NoRestart lets the mount end with this process.
func (s *Server) NoRestart() error { return s.guard.Disarm() }

// Offer sends the mount's descriptors over a socket to a process that wants to take over.
func (s *Server) Offer(socket int) error { return guard.Offer(socket, s.successor()) }

// HandOver flushes the mount, makes the guard pass it to the process behind the socket, and exits.
// If it returns, this process still serves the mount.
func (s *Server) HandOver(ctx context.Context, socket int) error {
	defer s.fs.c.CancelHandover()
	if err := s.fs.c.PrepareHandover(ctx); err != nil {
		return err
	}
	// A flush may need further requests to be served, so a pause that lasts too long is given up.
	for limit := 500 * time.Millisecond; ; limit *= 2 {
		err := s.tryHandOver(ctx, socket, limit)
		if !errors.Is(err, client.ErrUnflushed) || ctx.Err() != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (s *Server) tryHandOver(ctx context.Context, socket int, limit time.Duration) error {
	defer s.dev.inotify.pause()()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s.dev.intake.gate.Lock()
	defer s.dev.intake.gate.Unlock()
	resume := s.fs.hold.Suspend()
	defer resume()
	s.dev.drain(50 * time.Millisecond)
	return s.fs.c.Freeze(ctx, func() error { return s.guard.ExitInFavourOf(socket, s.successor()) })
}
