package reply

import (
	"cmp"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/wire"
)

// Apply takes everything that a call's reply shows. Only the rows of a listing lock further inodes.
func (a *Applier) Apply(o *op.Op, cl *request.Call, x Inodes) {
	r, m, s, dir := cl.Req, cl.Reply, cl.Session, x.Named
	if x.Dir != nil {
		a.Caps.ApplyStat(s, x.Dir, m.Dir)
	}
	if x.Dir2 != nil {
		a.Caps.ApplyStat(s, x.Dir2, m.Dir2)
	}
	cl.Target = x.Target
	if x.Target != nil {
		a.applyTarget(cl)
	}
	switch in := cl.Target; {
	case r.Op == wire.OpOpen && m.Errno == 0 && in != nil:
		in.Cap.Requested(r.Want)
	case dir == nil || dir.Removed():
	case r.Op == wire.OpReaddir && m.Errno == 0:
		a.learnListing(o, cl, dir)
	case r.Op == wire.OpLookup && cl.Predates(dir):
	case r.Op == wire.OpLookup && m.Errno == 0 && in != nil:
		a.learn(cl, dir, r.Name, in.Ino, m.Lease)
	case r.Op == wire.OpLookup && m.Errno == uint32(syscall.ENOENT):
		a.learn(cl, dir, r.Name, 0, m.Lease)
	case r.Op != wire.OpLookup && dentry.NamesEntry(r.Op) && m.Errno == 0:
		a.applyChange(cl, dir, cmp.Or(x.NewDir, dir))
		if x.Dir == dir && m.Dir.Valid&wire.MaskFile != 0 {
			dir.MarkFresh(wire.MaskFile)
		}
		if x.Dir2 != nil && m.Dir2.Valid&wire.MaskFile != 0 {
			x.Dir2.MarkFresh(wire.MaskFile)
		}
	}
}

func (a *Applier) applyTarget(cl *request.Call) {
	in, st := cl.Target, cl.Reply.Target
	if st == nil { // it belongs to another rank, which gives its attributes and caps
		a.Caps.HeardAt(in, a.Sessions.With(cl.Reply.Far.Rank))
		in.LearnType(cl.Reply.Far.Type)
		in.Ref()
		return
	}
	// The rank does not vouch for the size and times of a file that only this client may write. But
	// only the client's own changes can be newer, and a message that has crossed its giving up of caps
	// may have brought those back without attributes.
	if c := st.Cap; cl.Req.Op == wire.OpGetattr && st.Attr.Mode&syscall.S_IFMT == syscall.S_IFREG && c != nil &&
		c.Pending&(caps.FileWr|caps.FileBuffer|caps.FileExcl) != 0 && c.Pending&(caps.FileShared|caps.FileExcl) != 0 {
		st.Valid |= cl.Req.Mask & wire.MaskFile
	}
	a.Caps.ApplyStat(cl.Session, in, st)
	in.Ref()
	if cl.Predates(in) {
		in.MarkStale(wire.MaskFile)
	}
}

func (a *Applier) applyChange(cl *request.Call, dir, newDir *inode.Inode) {
	switch r, m, in := cl.Req, cl.Reply, cl.Target; {
	case r.Op == wire.OpUnlink || r.Op == wire.OpRmdir:
		a.changed(cl, dir, r.Name, 0, m.Lease)
		if in != nil && r.Op == wire.OpRmdir {
			in.DirRemoved()
		}
	case r.Op == wire.OpRename:
		a.renamed(cl, dir, newDir)
	case in != nil:
		a.changed(cl, dir, r.Name, in.Ino, m.Lease)
		dir.Dir.Timeouts.Rebind(r.Name, in.Ino)
		if r.Op == wire.OpCreate && m.Far == nil {
			in.Cap.Requested(r.Want)
		}
		if r.Op == wire.OpMkdir && in.HasFs() {
			in.AsDir().Names.LearnAll(nil) // nobody else can have put a name there yet
		}
	}
}

// learn notes what a reply says of a name.
func (a *Applier) learn(cl *request.Call, dir *inode.Inode, name string, ino wire.Ino, lease *wire.Lease) {
	if name == "" || name == "." || name == ".." {
		return
	}
	if in := a.Inodes.Get(ino); in != nil && cl.PredatesFs(dir) {
		in.Locate(dir.Ino, name)
	} else if in != nil {
		in.LocateAt(dir, name)
	}
	f := dentry.Fact{Name: name, Ino: ino, Fs: dir.HasFs(), Older: cl.PredatesFs(dir), Leased: lease != nil}
	if f.Leased {
		f.Lease = cl.Validity
	}
	dir.AsDir().Names.Learn(f, a.Env.Now())
}

// changed notes this client's own change of a name, which has moved the directory's size and times.
func (a *Applier) changed(cl *request.Call, dir *inode.Inode, name string, ino wire.Ino, lease *wire.Lease) {
	dir.AsDir().Names.Changed(name)
	a.learn(cl, dir, name, ino, lease)
	dir.MarkStale(wire.MaskFile)
}

// renamed moves what is known of two names. The reply does not say what they lead to now, so both are
// forgotten unless both were known. They are also forgotten if another rank has a say, since its
// messages have no order with this reply.
func (a *Applier) renamed(cl *request.Call, from, to *inode.Inode) {
	r := cl.Req
	exchange := r.RenameFlags&wire.RenameExchange != 0
	fromNames, toNames := &from.AsDir().Timeouts, &to.AsDir().Timeouts
	// The kernel of an abandoned call believes that nothing has moved.
	if !cl.Abandoned && timeouts.Move(fromNames, r.Name, toNames, r.NewName, exchange, a.Env.Now()) {
		a.Inodes.Timed.Add(from)
		a.Inodes.Timed.Add(to)
	}
	source, knowsSource := from.Believes(r.Name)
	target, knowsTarget := to.Believes(r.NewName)
	if target != 0 || !knowsTarget {
		cl.Replaced(source)
	} else {
		cl.Spared()
	}
	oneRank := from.At == to.At && !from.HasParts() && !to.HasParts()
	known := r.RenameFlags&wire.RenameWhiteout == 0 && knowsSource && knowsTarget && source != 0 && oneRank
	if to.At != cl.Session || to.HasParts() {
		a.Requests.Outdate(to)
	}
	if known && source == target {
		return // two links of one inode stay as they are
	}
	if knowsSource && toNames.Tracks(r.NewName) {
		toNames.Rebind(r.NewName, source)
	}
	if !exchange {
		target = 0
	}
	a.changed(cl, from, r.Name, target, nil)
	a.changed(cl, to, r.NewName, source, cl.Reply.Lease)
	if !known {
		from.Dir.Names.Doubt(r.Name)
		to.Dir.Names.Doubt(r.NewName)
	}
}

// learnListing takes the rows of a reply: names, and the inodes that came with them.
func (a *Applier) learnListing(o *op.Op, cl *request.Call, dir *inode.Inode) {
	for i := range cl.Reply.Entries {
		row, mark := &cl.Reply.Entries[i], o.Mark()
		if row.Stat != nil {
			in := a.Inodes.LockBy(o, a.Inodes.Ensure, row.Stat.Ino)
			a.Caps.ApplyStat(cl.Session, in, row.Stat)
			in.Reconsider()
			row.Stat = nil
		}
		if !cl.Predates(dir) && !dir.Removed() {
			a.learn(cl, dir, row.Name, row.Ino, row.Lease)
		}
		o.Unlock(mark)
	}
	if age := dir.Age(); cl.Predates(dir) {
		dir.MarkStale(wire.MaskFile)
	} else if !cl.PredatesFs(dir) {
		cl.Age = age
	}
}
