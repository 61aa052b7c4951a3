package filelock

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// A database such as SQLite keeps the index of its log in a mapped file, and trusts that index for as long as any
// process has a lock on the file. On a local disk, data is lost only together with those processes. Here they
// survive, with an index that has gone back in time or that lists lost data, and would overwrite what was synced.
//
// So the locks of the mapped file count as lost, which stops their holders. The locks stay in place, and nobody gets
// another until all those holders have closed the file. The next process is then alone, and rebuilds the index.

var errSharedMemory = fmt.Errorf("the file is shared memory, which may describe lost data: %w", op.ErrLost)

// LoseSharedMemory stops the users of the mapped files that a recent loss may have made untrue. It returns those
// files by the numbers of their losses. During a reclaim it does nothing, since the reclaim calls it at its end.
func (l *Locks) LoseSharedMemory(o *op.Op) map[loss.Number]*inode.Inode {
	if l.Inodes.JustLost.Len() == 0 {
		return nil
	}
	defer o.SetExclusive(o.SetExclusive(true))
	if l.Sessions.Reclaim != nil {
		return nil
	}
	lostIn := map[wire.Ino][]*inode.Inode{} // by directory
	for _, in := range l.Inodes.JustLost.Members() {
		l.Inodes.JustLost.Remove(in)
		lostIn[in.Location().Parent] = append(lostIn[in.Location().Parent], in)
	}
	if l.Env.State == nil { // only a mount has mappings
		return nil
	}
	untrue := map[loss.Number]*inode.Inode{}
	var search holders.Search
	for _, holder := range l.Env.State.Holders.All() {
		in := l.Inodes.Get(holder.Ino)
		if in == nil || holder.Lost || !in.Locks.HasOwner(holder.Owner, holder.Flock) {
			continue
		}
		if lost := lostIn[in.Location().Parent]; len(lost) > 0 && l.mayDescribe(in, holder.Thread, lost) {
			untrue[l.stopHolders(in, &search)] = in
		}
	}
	return untrue
}

// mayDescribe reports whether a process has mapped a file, and can read one of those that have lost changes.
func (l *Locks) mayDescribe(in *inode.Inode, pid uint32, lost []*inode.Inode) bool {
	isMapped, visible := holders.ReadableFiles(pid, l.Env.State.Dev)
	if !visible { // as in a container that the mount cannot look into
		return in.Mapping.MayBeDirty()
	}
	return isMapped[in.Ino] && slices.ContainsFunc(lost, func(x *inode.Inode) bool {
		_, readable := isMapped[x.Ino]
		return readable
	})
}

func (l *Locks) stopHolders(in *inode.Inode, search *holders.Search) loss.Number {
	var lockers []author.Author
	for lk := range in.Locks.All() {
		if !in.Holders.Lost(holders.OwnerOf(lk)) {
			lockers = append(lockers, in.EnsureHolders().Lose(search, in.Ino, lk)[0])
		}
	}
	l.Env.Log.Error().Stringer("ino", in.Ino).Str("file", in.Path()).Msg("the locks of a mapped file are lost with its programs' data")
	return l.Env.Losses.Add(loss.Entry{What: loss.Locks, Ino: in.Ino, Path: in.Path(), Owner: in.LockUID, By: lockers, Cause: errSharedMemory})
}

// meetsLostMemory reports whether a request must fail because a stopped program still has a file as shared memory.
// Nobody may join it there. And it gets no exclusive lock elsewhere, with which a database would delete its log
// just after it has closed the index.
func (l *Locks) meetsLostMemory(o *op.Op, in *inode.Inode, lk wire.FileLock) bool {
	registry := &l.Env.Holders
	if lk.Type == wire.LockUnlock || !registry.AnyLost() {
		return false
	}
	if in.Holders.Lost(holders.OwnerOf(lk)) || registry.StoresTo(in.Ino) {
		return true
	}
	for held := range in.Locks.All() {
		if in.Holders.Lost(holders.OwnerOf(held)) {
			return true
		}
	}
	return lk.Type == wire.LockWrite && slices.ContainsFunc(registry.LostBy(op.AuthorOf(&o.Caller)), registry.StoresTo)
}
