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

// A database such as SQLite keeps an index of its log, on its heap or in a mapped file, and trusts that index for as
// long as it has its locks. On a local disk, data is lost only together with the processes. Here they survive, with
// an index that lists lost data or has gone back in time, and would destroy what was synced.
//
// So their locks count as lost, which stops them. The locks stay in place, and nobody gets another until all those
// holders have closed the file. The next process is then alone, and rebuilds the index.

var errIndexed = fmt.Errorf("its holders may have an index of lost data: %w", op.ErrLost)

// StopIndexers stops the holders of locks whom a recent loss may have left with a wrong index. It returns the locked
// files by the numbers of their losses. During a reclaim it does nothing, since the reclaim calls it at its end.
func (l *Locks) StopIndexers(o *op.Op) map[loss.Number]*inode.Inode {
	if l.Inodes.JustLost.Len() == 0 && l.undone == nil {
		return nil
	}
	defer o.SetExclusive(o.SetExclusive(true))
	if l.Sessions.Reclaim != nil {
		return nil
	}
	lost, undone := l.Inodes.JustLost.Members(), l.undone
	l.undone = nil
	for _, in := range lost {
		l.Inodes.JustLost.Remove(in)
	}
	if l.Env.State == nil { // a program that uses the library sees the errors of all its calls
		return nil
	}
	stopped := map[loss.Number]*inode.Inode{}
	var search holders.Search
	for _, holder := range l.Env.State.Holders.All() {
		in := l.Inodes.Get(holder.Ino)
		if in == nil || holder.Lost || holder.Flock || !in.Locks.HasOwner(holder.Owner, false) { // jobs use flock, and databases fcntl
			continue
		}
		if l.mayIndex(holder.Thread, in, lost) {
			stopped[l.stopHolders(in, &search)] = in
		}
	}
	l.stopUndone(undone, &search, stopped)
	l.unguardForLosers(lost)
	return stopped
}

// unguardForLosers lets a database recover whose users have been stopped. It reads its files for that, and would
// never get as far as the fsync that ends their guard.
func (l *Locks) unguardForLosers(lost []*inode.Inode) {
	for _, holder := range l.Env.State.Holders.All() {
		if in := l.Inodes.Get(holder.Ino); in != nil && holder.Lost && !holder.Flock {
			for file := range l.readableBeside(holder.Thread, in, lost) {
				l.Env.Losses.Unguard(file.Ino)
			}
		}
	}
}

// mayIndex reports whether a process can read a file that has lost changes, and lies beside one that it has locked.
// The locked file itself counts only if it is mapped, since its fsync tells any other user.
func (l *Locks) mayIndex(pid uint32, locked *inode.Inode, lost []*inode.Inode) bool {
	for in, isMapped := range l.readableBeside(pid, locked, lost) {
		if in != locked || isMapped {
			return true
		}
	}
	return false
}

// readableBeside selects the files in the directory of a locked file that a process can read, and says whether it
// has mapped each.
func (l *Locks) readableBeside(pid uint32, locked *inode.Inode, among []*inode.Inode) map[*inode.Inode]bool {
	beside := slices.DeleteFunc(slices.Clone(among), func(in *inode.Inode) bool {
		return in.Location().Parent != locked.Location().Parent && !in.MayLieElsewhere() && !locked.MayLieElsewhere()
	})
	if len(beside) == 0 {
		return nil
	}
	files, visible := holders.ReadableFiles(pid, l.Env.State)
	selected := map[*inode.Inode]bool{}
	for _, in := range beside {
		isMapped, readable := files[in.Ino]
		if !visible { // as in a container that the mount cannot look into
			isMapped, readable = in.Mapping.MayBeDirty(), in.Mapping != nil
		}
		if readable {
			selected[in] = isMapped
		}
	}
	return selected
}

func (l *Locks) stopHolders(in *inode.Inode, search *holders.Search) loss.Number {
	var lockers []author.Author
	for lk := range in.Locks.All() {
		if !in.Holders.Lost(holders.OwnerOf(lk)) {
			lockers = append(lockers, in.EnsureHolders().Lose(search, in.Ino, lk)[0])
		}
	}
	l.Env.Log.Error().Stringer("ino", in.Ino).Str("file", in.Path()).Msg("the file's locks are lost with their holders' data")
	return l.Env.Losses.Add(loss.Entry{What: loss.Locks, Ino: in.Ino, Path: in.Path(), Owner: in.LockUID, By: lockers, Cause: errIndexed})
}

// meetsStopped reports whether a request must fail because a stopped program still has a lock of the file, or can
// still store to it. Nobody may join that program there.
func (l *Locks) meetsStopped(in *inode.Inode, lk wire.FileLock) bool {
	if lk.Type == wire.LockUnlock || !in.Holders.AnyLost() {
		return false
	}
	for held := range in.Locks.All() {
		if in.Holders.Lost(holders.OwnerOf(held)) {
			return true
		}
	}
	return in.Holders.Lost(holders.OwnerOf(lk)) || l.Env.Holders.StoresTo(in.Ino)
}
