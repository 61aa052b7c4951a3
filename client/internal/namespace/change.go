package namespace

import (
	"cmp"
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/wire"
)

// change runs a request that changes entries of dir and newDir, which may be the same. finish runs
// while it still counts as in progress.
func (n *Namespace) change(o *op.Op, dir, newDir *inode.Inode, r *wire.Request, finish func(*request.Call, error) error) (err error) {
	var charge quota.Charge
	defer n.Quotas.End(&charge)
	if err := n.Quotas.Name(o, &charge, dir, r); err != nil {
		return err
	}
	if o.Thread && r.Op.ChangesEntries() {
		dir.AsDir().Timeouts.KernelLocked()
	}
	dir.AsDir().Timeouts.BeginChange()
	newDir.AsDir().Timeouts.BeginChange()
	if r.Op == wire.OpRename {
		n.prepareRename(o, dir, newDir, r)
	}
	name, newName := r.Name, r.NewName
	cl, err := n.Changes.Change(o, r)
	err = finish(cl, err)
	cl.Release()
	if err == nil && o.Thread && delegation.MakesInode(r.Op) {
		dir.Dir.Timeouts.Created(name)
	}
	if err == nil && dir != newDir {
		n.saveEntry(o, dir, name)
		n.saveEntry(o, newDir, newName)
	}
	if errors.Is(err, op.ErrInterrupted) {
		// The kernel goes on with the old names, while the change may still take effect. The rank revokes
		// nothing from the author of a change, so the names expire now and get no timeout until the reply.
		n.Kernel.Expire(o, dir, timeouts.Only(name, newName))
		n.Kernel.Expire(o, newDir, timeouts.Only(name, newName))
	}
	for _, d := range [...]*inode.Inode{dir, newDir} {
		if cl == nil || !cl.Abandoned {
			n.changed(d)
		} else {
			d.Go("", func(o *op.Op) {
				o.Await(cl.Done)
				n.changed(d)
			})
		}
	}
	return err
}

// saveEntry follows a rename. A successor process finds the path of a lost file by its saved parent.
func (n *Namespace) saveEntry(o *op.Op, dir *inode.Inode, name string) {
	ino, _ := dir.Believes(name)
	n.Inodes.Visit(o, ino, (*inode.Inode).Save)
}

func (n *Namespace) changed(dir *inode.Inode) {
	dir.Dir.UsedAt = n.Env.Now()
	dir.Dir.Timeouts.EndChange(dir.Dir.UsedAt)
}

// prepareRename ends the timeout of a name that is about to move to another rank. The kernel would carry
// it to the new name (N5), for which that rank gives no lease. If both names seem to be on one rank, the
// request is made conditional on that instead. A name that moves to itself loses its timeout too (N10).
func (n *Namespace) prepareRename(o *op.Op, from, to *inode.Inode, r *wire.Request) {
	switch {
	case !from.Dir.Timeouts.Tracks(r.Name):
	case from.At != to.At || to.HasParts(), from == to && r.Name == r.NewName:
		n.Kernel.Expire(o, from, timeouts.Only(r.Name))
	default:
		r.Expect = cmp.Or(r.Expect, &wire.Expect{})
		r.Expect.OneRank = true
	}
}

// Make runs a mknod, mkdir, symlink or link.
func (n *Namespace) Make(o *op.Op, dir *inode.Inode, r *wire.Request) (e inode.Entry, err error) {
	n.Walk.Creating(dir, r.Name)
	if r.Op == wire.OpMknod {
		r.Mode = permission.ModeIn(o, dir, r.Mode)
	}
	err = n.change(o, dir, dir, r, func(cl *request.Call, err error) error {
		if err != nil || cl.Target == nil {
			return cmp.Or(err, error(syscall.EIO))
		}
		if cl.Reply.Far != nil { // what was known of it is outdated
			err = n.Requests.Fetch(o, cl.Target, inode.StatMask)
		}
		if err == nil {
			e, err = n.Entry(o, cl.Target)
		}
		return err
	})
	return e, err
}

// CheckLink precedes a link to in. It refuses an open file whose last name another host has removed. The
// kernel would, but goes by its cached link count. A file that never had a name (O_TMPFILE) may get one.
func (n *Namespace) CheckLink(o *op.Op, in *inode.Inode) error {
	if err := n.Permit.Link(o, in); err != nil || !o.Thread || in.Location().Name == "" || !in.Used() {
		return err
	}
	if err := n.Requests.Refresh(o, in, wire.MaskLink); err != nil || in.Attr.Nlink > 0 {
		return err
	}
	return syscall.ENOENT
}

// Remove runs an unlink, rmdir or rename until it acts on the inodes that were checked.
func (n *Namespace) Remove(o *op.Op, dir, newDir *inode.Inode, r wire.Request) error {
	for again := false; ; again = true {
		try, mark := new(r), o.Mark()
		err := n.Permit.Removal(o, dir, newDir, try, again)
		if err == nil && r.Op == wire.OpRename && r.RenameFlags&wire.RenameNoReplace == 0 {
			err = n.Sessions.AcrossEvictions(o, func() error { return n.storeBeforeReplace(o, dir, newDir, try, again) })
		}
		if err != nil {
			return err
		}
		declared := o.Stopped()
		err = n.remove(o, dir, newDir, try, again)
		unexpected := try.Expect != nil && errors.Is(err, permission.ErrUnexpected)
		if !unexpected && (declared || !errors.Is(err, op.ErrVictimUnknown)) {
			return err
		}
		o.Unlock(mark)
	}
}

func (n *Namespace) remove(o *op.Op, dir, newDir *inode.Inode, r *wire.Request, again bool) error {
	if err := n.declareVictim(o, dir, newDir, r, again); err != nil {
		return err
	}
	return n.change(o, dir, newDir, r, func(_ *request.Call, err error) error {
		if errors.Is(err, permission.ErrUnexpected) && r.Expect != nil && r.Expect.OneRank {
			n.Kernel.Expire(o, dir, timeouts.Only(r.Name)) // the next attempt then needs no condition
		}
		if err != nil && len(r.Release) > 0 { // Ls is gone, and the kernel has not lowered the link count
			n.Inodes.Visit(o, r.Release[0].Ino, func(in *inode.Inode) {
				if in.KernelTrustsAttrs() {
					n.Kernel.VoidAttrs(o, in)
				}
			})
		}
		return err
	})
}

// storeBeforeReplace keeps a rename from putting a file whose data is only buffered in the place of
// another. If the client died then, both versions would be gone. ext4 does the same (auto_da_alloc).
// A rename to a name that seems free does not wait, but is made conditional on that.
func (n *Namespace) storeBeforeReplace(o *op.Op, from, to *inode.Inode, r *wire.Request, again bool) error {
	if n.Data.Files.Len() == 0 && !n.Env.Losses.AnyUnreported() && !n.mayHaveUnseenData(o, from, r.Name) &&
		(r.RenameFlags&wire.RenameExchange == 0 || !n.mayHaveUnseenData(o, to, r.NewName)) {
		return nil
	}
	if r.RenameFlags&wire.RenameExchange != 0 {
		if err := n.storeNamed(o, to, r.NewName); err != nil {
			return err
		}
	} else if ino, known := to.Entry(r.NewName); ino == 0 && known && !again {
		r.Expect = cmp.Or(r.Expect, &wire.Expect{})
		r.Expect.NewName = new(wire.Ino)
		return nil
	}
	err := n.storeNamed(o, from, r.Name)
	if err == nil || r.RenameFlags&wire.RenameExchange != 0 || !n.Env.Losses.AnyUnreported() {
		return err
	}
	// A file that has lost data may still move to a free name.
	target, lookupErr := n.Requests.Resolve(o, to, r.NewName, again)
	if target != nil {
		target.Unref()
	}
	if target != nil || lookupErr != nil {
		return err
	}
	r.Expect = cmp.Or(r.Expect, &wire.Expect{})
	r.Expect.NewName = new(wire.Ino)
	return nil
}

// mayHaveUnseenData reports whether a mapping or another host may have unstored data of a named file.
func (n *Namespace) mayHaveUnseenData(o *op.Op, dir *inode.Inode, name string) (may bool) {
	ino, _ := dir.Believes(name)
	may = true
	n.Inodes.Visit(o, ino, func(in *inode.Inode) { may = in.Mapping.MayBeDirty() || fileio.OthersMayBuffer(in) })
	return may
}

// storeNamed waits until no change that follows can become durable before the data of a file.
func (n *Namespace) storeNamed(o *op.Op, dir *inode.Inode, name string) error {
	in, err := n.Requests.Resolve(o, dir, name, false)
	if in == nil {
		return err
	}
	defer in.Unref()
	if err := n.Kernel.WriteBackStores(o, in); err != nil {
		return err
	}
	if err := n.Files.RecallBuffers(o, in); err != nil {
		return err
	}
	n.Data.FlushInline(in, true) // it precedes the rename in the session and in the journal
	if err := n.Data.Settle(o, in); err != nil {
		return err
	}
	switch err = in.Unreported(); {
	case err == nil:
	case in.IsFile() || in.IsDir():
		n.Env.Losses.RenameFailed(in.Ino)
	default:
		n.Env.Losses.Reported(in.Ino)
	}
	return err
}

// errVanished: the file that a create has found was deleted before it could be opened.
var errVanished = errors.New("client: the existing file is gone")

// Create makes a regular file and opens it. One that exists is opened, unless O_EXCL is set.
func (n *Namespace) Create(o *op.Op, dir *inode.Inode, r wire.Request) (e inode.Entry, h *inode.Handle, err error) {
	n.Walk.Creating(dir, r.Name)
	mode := fileio.ModeOf(r.OpenFlags)
	r.Want, _ = mode.Caps()
	r.Mode = permission.ModeIn(o, dir, r.Mode)
	for range 100 { // a name whose inode is always missing is damaged
		err = n.change(o, dir, dir, new(r), func(cl *request.Call, err error) error {
			if err != nil || cl.Target == nil {
				return cmp.Or(err, error(syscall.EIO))
			}
			opening := n.openCreated(o, dir, cl, &r)
			if errors.Is(opening, syscall.ESTALE) && cl.Reply.Existed {
				return errVanished
			} else if opening != nil && !errors.Is(opening, permission.ErrUnchecked) {
				return opening
			}
			if e, err = n.Entry(o, cl.Target); err == nil && opening == nil {
				h = n.Files.NewHandle(cl.Target, mode).OpenedBy(o)
			}
			return cmp.Or(err, opening)
		})
		if !errors.Is(err, errVanished) {
			return e, h, err
		}
	}
	return e, nil, syscall.ESTALE
}

// openCreated does what is left after the reply, most of it if the file existed or is at another rank.
func (n *Namespace) openCreated(o *op.Op, dir *inode.Inode, cl *request.Call, r *wire.Request) (err error) {
	in, m := cl.Target, cl.Reply
	if in.Cap.Pending().Has(caps.FileBuffer) && in.Attr.Size == 0 && in.TruncSeq == 0 && !in.Use.Opens().Any() {
		in.Inline.Permit(m.InlineMax)
	}
	if r.Op == wire.OpTmpfile {
		in.Quota.Assume(dir.Quota.Realm())
	}
	if m.Far != nil { // its rank has opened nothing yet
		err = n.Requests.Fetch(o, in, inode.StatMask)
	}
	// A rank of version 0.1.0 does not report Existed.
	existed := m.Existed || !m.Early && r.OpenFlags&syscall.O_EXCL == 0 && (in.Attr.UID != o.UID || !in.IsFile() || in.Attr.Size > 0)
	if err == nil && existed {
		in.Activate() // so that the caps of a refused open go back
		if err = n.Permit.OpenExisting(o, dir, in, r.OpenFlags); err == nil && r.OpenFlags&syscall.O_TRUNC != 0 && in.IsFile() {
			err = n.Files.Empty(o, in, false)
		}
	}
	if err != nil || m.Far == nil || !in.IsFile() {
		return err
	}
	return n.Requests.Run(o, &wire.Request{Op: wire.OpOpen, Ino: in.Ino, Want: r.Want, OpenFlags: r.OpenFlags})
}

// A Removal is a name that a purge wants to unlink. The same value is passed to every attempt.
type Removal struct {
	Dir    wire.Ino
	Name   string
	Unused wire.Unused // of an inode that the caller has looked up; the client sets AgedCap

	capID    uint64 // held at capSince, when the rank could not yet tell who has the file open
	capSince int64
}

// UnlinkUnused unlinks r in dir unless a client has the file open or has used it.
func (n *Namespace) UnlinkUnused(o *op.Op, dir *inode.Inode, r *Removal) error {
	unused, in := r.Unused, n.Inodes.Lock(o, r.Unused.Ino)
	switch { // the rank leaves this client's own use to it
	case in == nil:
		return syscall.ESTALE
	case in.Used():
		return syscall.EBUSY
	case !unused.Holds(new(in.Attr)):
		return syscall.ECANCELED
	}
	unused.AgedCap = 0
	if n.Env.Now()-r.capSince > 2*in.At.Validity {
		unused.AgedCap = r.capID
	}
	err := n.remove(o, dir, dir, &wire.Request{Op: wire.OpUnlink, Ino: r.Dir, Name: r.Name,
		Expect: &wire.Expect{Name: &unused.Ino, Unused: &unused}}, false)
	if errors.Is(err, permission.ErrUnexpected) {
		return syscall.ECANCELED
	} else if !errors.Is(err, syscall.EINPROGRESS) {
		return err
	}
	// Note since when the client has held its cap on the file, and get one if it has none.
	in, capErr := n.Inodes.Named(o, unused.Ino)
	if capErr != nil {
		return capErr
	}
	defer in.Unref()
	if in.Cap.ID() == 0 {
		capErr = n.Requests.Fetch(o, in, wire.MaskAuth)
	}
	if in.Cap.ID() != r.capID {
		r.capID, r.capSince = in.Cap.ID(), n.Env.Now()
	}
	return cmp.Or(capErr, err)
}

// RemoveExpected runs an unlink, rmdir or rename with the caller's own r.Expect, once.
func (n *Namespace) RemoveExpected(o *op.Op, dir, newDir *inode.Inode, r *wire.Request) error {
	err := n.remove(o, dir, newDir, r, true)
	if errors.Is(err, permission.ErrUnexpected) {
		return syscall.ECANCELED
	}
	return err
}
