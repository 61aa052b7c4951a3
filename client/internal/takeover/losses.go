package takeover

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// crashError is the cause of a loss that a predecessor has left.
type crashError string

func (e crashError) Error() string { return string(e) }
func (crashError) Unwrap() error   { return op.ErrLost }

const (
	errCrashed      crashError = "the previous mount process died"
	errNotConfirmed crashError = errCrashed + ", and the rank does not confirm the change"
	errInherited    crashError = "the previous mount process has lost changes, and no call has reported that"
)

// An unnamedLoss lacks its path, since the mount's state has no names of directories.
type unnamedLoss struct {
	number loss.Number
	in     *inode.Inode
	name   string // in that directory; empty: the loss is of the inode itself
}

// recordLosses takes over the ledger, and adds what has died with the predecessor. The authors may then destroy
// no older files, as after an eviction. A crash in between makes the next successor add some records again.
func (r *Resumption) recordLosses(o *op.Op, evicted bool) error {
	r.Env.Losses.MirrorIn(r.state)
	var processes author.Processes
	r.recordLostData(&processes, evicted)
	for _, change := range r.unconfirmed() {
		r.recordLostChange(o, &processes, change)
	}
	r.inherited = nil
	for in := range r.Inodes.All {
		if in.Saved != nil { // the open handles must learn of the losses even if this process dies now
			in.Saved.Errors = in.Errors.Seq()
		}
	}
	return errors.Join(r.state.Messages.Clear(), r.state.Unconfirmed.Clear(), r.state.Writers.Clear())
}

// recordLostData covers the buffers and flushes. If the session is lost too, so may be the size and times of
// data that is stored.
func (r *Resumption) recordLostData(processes *author.Processes, evicted bool) {
	writers := map[wire.Ino][]author.Author{}
	for _, w := range r.state.Writers.All() {
		writers[w.Ino] = append(writers[w.Ino], author.Author(w.By))
	}
	for in := range r.Inodes.All {
		saved := in.Saved
		if saved == nil || in.IsFile() && saved.Nlink == 0 && !in.Used() {
			continue
		}
		x := loss.Entry{What: loss.Data, Cause: errCrashed, By: writers[in.Ino]}
		switch {
		case saved.Unsynced && !r.unflushed[in.Ino].survives():
			if evicted { // which begins the next life
				in.Errors.LoseData(r.Sessions.Life + 1)
			}
			r.Locks.NoteLostWrite(in.Ino, 0)
			x.Guards = true
			n := r.lose(in, x)
			if len(x.By) > 0 { // version 0.6.0 has saved no writers
				r.Env.Losses.Stop(n, openForWriting(in), processes, nil)
			}
			r.Env.Log.Error().Stringer("ino", in.Ino).Str("file", in.Path()).
				Msg("unsynced changes died with the previous mount process: fsync and close report EIO")
		case evicted && saved.Dirty:
			x.What = loss.Attrs
			r.lose(in, x)
		case saved.Errors > 0 && !saved.ErrorReported && in.Unreported() == nil: // by a version without a ledger
			x = loss.Entry{What: loss.Data, Ino: in.Ino, Path: in.Path(), Owner: saved.UID, Cause: errInherited,
				FailsFsync: [3]wire.Ino{in.Ino}, FailsSyncs: true}
			r.unnamed = append(r.unnamed, unnamedLoss{number: r.Env.Losses.Add(x), in: in})
		}
	}
}

func (r *Resumption) lose(in *inode.Inode, x loss.Entry) loss.Number {
	n := in.Lose(x)
	r.unnamed = append(r.unnamed, unnamedLoss{number: n, in: in})
	return n
}

func openForWriting(in *inode.Inode) wire.Ino {
	if in == nil || in.Use.Opens().Write == 0 {
		return 0
	}
	return in.Ino
}

// applied returns the requests and flushes that the ranks confirm.
func (r *Resumption) applied() map[requestID]bool {
	applied := map[requestID]bool{}
	for _, s := range r.Sessions.All() {
		if rank := r.of(s); rank.known() {
			for _, a := range rank.reply.Applied {
				applied[requestID{s.Rank, a.Tid}] = true
			}
		}
	}
	return applied
}

// unconfirmed returns the changes that a program has seen succeed, and that no rank confirms.
func (r *Resumption) unconfirmed() (changes []mountstate.Unconfirmed) {
	applied := r.applied()
	for _, x := range r.state.Unconfirmed.All() {
		changes = append(changes, *x)
	}
	for _, m := range r.inherited {
		if req, isRequest := m.Body.(*wire.Request); isRequest {
			x := r.Replies.DescribeRequest(req, author.Author(m.By))
			x.Rank = m.Rank
			x.Tid = m.Tid
			changes = append(changes, x)
		}
	}
	slices.SortStableFunc(changes, func(a, b mountstate.Unconfirmed) int { return cmp.Compare(a.Tid, b.Tid) })
	return slices.DeleteFunc(changes, func(x mountstate.Unconfirmed) bool { return applied[requestID{x.Rank, x.Tid}] })
}

func (r *Resumption) recordLostChange(o *op.Op, processes *author.Processes, change mountstate.Unconfirmed) {
	named, name, file := r.Inodes.Get(change.Inodes[0]), change.Name.String(), r.Inodes.Get(change.Inodes[2])
	if !delegation.MakesInode(change.Op) && change.Op != wire.OpSetattr {
		file = nil
	} else if file != nil && name != "" { // no listing will show it
		file.Locate(change.Inodes[0], name)
	}
	where := fmt.Sprintf("?/%s (%v)", name, change.Inodes[0])
	if named != nil {
		where = path.Join(named.Path(), name)
	}
	n := r.Replies.Lost(o, change, loss.Entry{Path: where, Cause: errNotConfirmed, FailsSyncs: true})
	r.Env.Losses.Stop(n, openForWriting(file), processes, nil)
	switch {
	case change.Op == wire.OpUnlink || change.Op == wire.OpRename:
		r.Locks.NoteLostRemoval(change.Inodes[0], 0)
	case change.Op == wire.OpSetattr && named != nil: // it may have been a truncation
		r.Locks.NoteLostRemoval(named.Location().Parent, 0)
	}
	if named != nil {
		r.unnamed = append(r.unnamed, unnamedLoss{number: n, in: named, name: name})
	}
}

// nameLosses finds the paths of the losses by listing the directories above them.
func (r *Resumption) nameLosses(o *op.Op) {
	listed := map[*inode.Inode]bool{}
	for _, x := range r.unnamed {
		for in, dir := x.in, x.in.Parent(); dir != nil && !in.IsRoot() && !listed[dir]; in, dir = dir, dir.Parent() {
			listed[dir] = true
			o.Op, o.Ino = "name losses", dir.Ino
			if err := r.nameEntries(o, dir); err != nil {
				r.Env.Log.Warn().Err(err).Stringer("dir", dir.Ino).Msg("list a directory for the names of lost files")
			}
		}
		r.Env.Losses.Rename(x.number, path.Join(x.in.Path(), x.name))
	}
	r.unnamed = nil
}

// nameEntries gives the cached entries of dir their names.
func (r *Resumption) nameEntries(o *op.Op, dir *inode.Inode) error {
	h := r.Files.NewHandle(dir, fileio.Mode{})
	defer dir.Unref()
	for cookie := uint64(0); ; {
		rows, end, err := r.Namespace.Rows(o, h, cookie)
		for _, row := range rows {
			if in := r.Inodes.Get(row.Ino); in != nil && in.Location() == (inode.Location{Parent: dir.Ino}) {
				in.Locate(dir.Ino, row.Name)
			}
			cookie = row.Cookie
		}
		if end || err != nil {
			return err
		}
	}
}
