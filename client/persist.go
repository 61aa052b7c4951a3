package client

import (
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// What a successor process needs is mirrored in a mountstate.State, under Client.mu and before the
// kernel gets the reply that depends on it. resume.go reads it back.

// succession is the client's part in passing a mount from one process to the next.
type succession struct {
	state    *mountstate.State // nil: nothing is mirrored
	resuming *Resumption       // until the inherited sessions are in use
	leaving  bool              // a handover is near: names get no timeouts
}

// savedInode holds the records of an inode.
type savedInode struct {
	record *mountstate.Inode
	// attrsSet: times or a size were changed under Fx, which no size recovery would find.
	attrsSet bool
}

// Persist makes the client keep state up to date. It is called before the client is mounted.
func (c *Client) Persist(state *mountstate.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.succession.state, state.Root = state, c.root.ino
	c.root.save()
	c.saveInstance()
}

func (c *Client) saveInstance() {
	state := c.succession.state
	if state == nil {
		return
	}
	for _, l := range state.Locks.All() {
		if l.Type == wire.LockUnlock { // of the evicted instance
			state.Locks.Remove(l)
		}
	}
	state.Fenced = c.reclaim != nil // a successor could not tell which locks it has got back
	state.Life, state.Num, state.Nonce = c.gen, c.inst.Num, c.inst.Nonce
	for _, s := range c.sessions {
		s.save()
	}
}

func (s *session) save() {
	switch state := s.c.succession.state; {
	case state == nil:
	case s.known:
		state.Sessions[s.num] = mountstate.SessionOpen
	case s.state == sessOpening:
		state.Sessions[s.num] = mountstate.SessionRequested
	default:
		state.Sessions[s.num] = mountstate.NoSession
	}
}

// saveNameTimeout precedes a reply that lets the kernel trust a name.
func (c *Client) saveNameTimeout() {
	if state := c.succession.state; state != nil {
		state.NamesUntil = c.now() + nameTimeout
	}
}

func (in *Inode) save() {
	state, r, a := in.c.succession.state, in.saved.record, &in.attr
	if state == nil || r == nil && in.nlookup == 0 && in != in.c.root {
		return
	}
	if r == nil {
		r = state.Inodes.Add(mountstate.Inode{Ino: in.ino})
		in.saved.record = r
	}
	r.Parent, r.Size, r.Mode, r.UID, r.GID, r.Nlink = in.parent, a.Size, a.Mode, a.UID, a.GID, a.Nlink
	r.Pool, r.ObjectSize, r.TruncSeq = in.layout.Pool, in.layout.ObjectSize, in.tseq
	r.Realm = in.quota.realm
	errno, _ := in.errWhat.(syscall.Errno)
	r.Errno, r.ErrorReported, r.Errors, r.LocksLost = uint32(errno), in.errTold, in.errSeq, in.lostGen
	r.Dirty = in.dirty || in.flushing > 0
	in.saved.attrsSet = in.saved.attrsSet && r.Dirty
	r.Unsynced = in.buf != nil || in.inline.sending || in.saved.attrsSet || in.truncating || in.stranded() != nil
	stale := in.oldPages || in.hasStalePages()
	r.Cached, r.Mapped = in.pages || stale, in.mapping.mayBeDirty()
	r.Current = r.Mapped && !stale && !in.mapping.lost()
	r.Lookups = in.nlookup
}

// saveSetAttrs follows a local change of times or size that comes without data.
func (in *Inode) saveSetAttrs() {
	in.saved.attrsSet = true
	in.save()
}

func (in *Inode) dropSaved() {
	if state := in.c.succession.state; state != nil {
		state.Inodes.Remove(in.saved.record)
		in.locks.Unmirror(in.lockMirror())
		in.saved = savedInode{}
	}
}

func (in *Inode) lockMirror() heldlocks.Mirror {
	if state := in.c.succession.state; state != nil {
		return heldlocks.Mirror{Table: &state.Locks, Ino: in.ino}
	}
	return heldlocks.Mirror{}
}

// startUnlock sends an unlock for which no request of the kernel waits.
func (c *Client) startUnlock(ino wire.Ino, l wire.FileLock) {
	var saved *mountstate.Lock
	if state := c.succession.state; state != nil {
		saved = state.Locks.Add(heldlocks.Record(ino, &l))
	}
	var cl *call
	r := &wire.Request{Op: wire.OpSetlk, Ino: ino, Lock: l}
	if in := c.inodes[ino]; in != nil {
		r.UID = in.lockUID
		cl = c.startLock(in, r, nil)
	} else {
		cl = c.start(r)
	}
	cl.savedUnlock = saved
	c.closes.add(cl)
}

// abandon follows the death of a request's caller. A lock that is granted all the same must be given
// back, by a successor too. If its owner has other locks on the file, their release covers it.
func (cl *call) abandon() {
	cl.gone, cl.progress = true, nil
	c, l := cl.s.c, cl.req.Lock
	if c.succession.state == nil || cl.req.Op != wire.OpSetlk {
		return
	}
	if !c.inodes[cl.req.Ino].locks.HasOwner(l.Owner, l.Flock) {
		l.Type = wire.LockUnlock
		cl.savedUnlock = c.succession.state.Locks.Add(heldlocks.Record(cl.req.Ino, &l))
	}
}

// SaveFile records the number by which the kernel knows an open file.
func (c *Client) SaveFile(f *File, handle uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state := c.succession.state; state != nil {
		f.saved = state.Files.Add(mountstate.File{Handle: handle, Ino: f.in.ino, Life: f.gen,
			ErrorsSeen: f.errSeen, Read: f.rd, Write: f.wr, Append: f.app, Direct: f.Direct})
		f.saved.Name.Set(f.in.name)
	}
}

func (f *File) saveErrorsSeen() {
	if f.saved != nil {
		f.saved.ErrorsSeen = f.errSeen
		f.in.save()
	}
}

func (f *File) dropSaved() {
	if f.saved != nil {
		f.in.c.succession.state.Files.Remove(f.saved)
		f.saved = nil
	}
}

// saveSent precedes the sending of a request.
func (cl *call) saveSent() {
	p, stage := cl.progress, mountstate.Sent
	switch {
	case p == nil:
		return
	case cl.req.Op == wire.OpSetlk:
		stage = mountstate.Locking
	case !cl.req.Op.Mutates():
		return
	}
	p.Stage = mountstate.Repeatable
	p.Rank, p.Tid = cl.s.num, cl.req.Tid
	p.Stage = stage
}

// saveReply records the outcome before the rank is allowed to forget it.
func (cl *call) saveReply() {
	if cl.savedUnlock != nil {
		cl.s.c.succession.state.Locks.Remove(cl.savedUnlock)
	}
	switch p := cl.progress; {
	case p == nil || !cl.req.Op.Mutates():
	case cl.reply.Errno != 0 || cl.reply.Existed:
		p.Stage = mountstate.Repeatable
	default:
		if cl.in != nil {
			p.Ino = cl.in.ino
		}
		p.Stage = mountstate.Applied
	}
}

// reach records the stage of a write.
func (k *Caller) reach(stage mountstate.Stage) {
	if k.Progress != nil {
		k.Progress.Stage = stage
	}
}
