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
// So the mapped file loses its locks too. That stops their holders, and the next process rebuilds the index.

var errSharedMemory = fmt.Errorf("the file is shared memory, which may describe lost data: %w", op.ErrLost)

// LoseSharedMemory takes the locks of the mapped files that a recent loss may have made untrue. It returns those
// files by the numbers of their losses. During a reclaim it does nothing, since the reclaim calls it at its end.
func (l *Locks) LoseSharedMemory(o *op.Op) map[loss.Number]*inode.Inode {
	if l.Inodes.JustLost.Len() == 0 {
		return nil
	}
	defer o.SetExclusive(o.SetExclusive(true))
	if l.Sessions.Reclaim != nil {
		return nil
	}
	lost := l.Inodes.JustLost.Members()
	for _, in := range lost {
		l.Inodes.JustLost.Remove(in)
	}
	if l.Env.State == nil { // only a mount has mappings
		return nil
	}
	unlocked := map[loss.Number]*inode.Inode{}
	var search holders.Search
	for _, holder := range l.Env.State.Holders.All() {
		in := l.Inodes.Get(holder.Ino)
		if in == nil || in.Mapping == nil || in.Locks.Empty() || holder.Lost {
			continue
		}
		files, visible := search.WritableFiles(holder.Thread, l.Env.State.Dev)
		describes := func(x *inode.Inode) bool {
			if !visible { // as in a container that the mount cannot look into
				return in.Mapping.MayBeDirty() && in.Location().Parent == x.Location().Parent
			}
			_, isOpen := files[x.Ino]
			return files[in.Ino] && isOpen
		}
		if slices.ContainsFunc(lost, describes) {
			unlocked[l.loseAll(in, &search)] = in
		}
	}
	return unlocked
}

// loseAll releases all locks of a file, and stops their holders.
func (l *Locks) loseAll(in *inode.Inode, search *holders.Search) loss.Number {
	owners := map[holders.Owner]wire.FileLock{}
	for lk := range in.Locks.All() {
		owners[holders.OwnerOf(lk)] = lk
	}
	var lockers []author.Author
	for owner, lk := range owners {
		lockers = append(lockers, in.EnsureHolders().Lose(search, in.Ino, lk)[0])
		l.UnlockOwner(in, owner.ID, owner.Flock)
	}
	l.Env.Log.Error().Stringer("ino", in.Ino).Str("file", in.Path()).Msg("the locks of a mapped file are lost with its programs' data")
	return l.Env.Losses.Add(loss.Entry{What: loss.Locks, Ino: in.Ino, Path: in.Path(), Owner: in.LockUID, By: lockers, Cause: errSharedMemory})
}
