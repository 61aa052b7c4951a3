package filelock

import (
	"fmt"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// A database such as SQLite commits by writing its file and by deleting or truncating a journal beside it, and then
// releases its lock. If one of those changes is lost, the commit is undone. A process that has cached the commit may not
// notice, and would write its pages over later commits. So whoever has the database open must open it again, even
// without a lock at present.

var errUndone = fmt.Errorf("its users may have cached a commit that is undone: %w", op.ErrLost)

// undone has the earliest lost change of each file, and the earliest lost removal in each directory.
type undone struct {
	byIno   map[wire.Ino]author.Order
	removal author.Order // the earliest in any directory
}

// NoteLostRemoval records that a deletion, truncation or rename in a directory is lost, for the next StopIndexers. An
// order of 0 stands for any time. It needs an exclusive operation.
func (l *Locks) NoteLostRemoval(dir wire.Ino, at author.Order) {
	l.NoteLostWrite(dir, at)
	l.undone.removal = min(l.undone.removal, at)
}

// NoteLostWrite is NoteLostRemoval for a write to a file.
func (l *Locks) NoteLostWrite(file wire.Ino, at author.Order) {
	if l.undone == nil {
		l.undone = &undone{byIno: map[wire.Ino]author.Order{}, removal: author.Last}
	}
	if first, known := l.undone.byIno[file]; !known || at < first {
		l.undone.byIno[file] = at
	}
}

// concerns reports whether a file's lock was released after a lost change of the file, or a lost removal beside it.
func (u *undone) concerns(in *inode.Inode) bool {
	precedesRelease := func(ino wire.Ino) bool {
		at, found := u.byIno[ino]
		return found && in.Holders.CommittedSince(at)
	}
	return precedesRelease(in.Ino) || precedesRelease(in.Location().Parent) ||
		in.MayLieElsewhere() && u.removal != author.Last && in.Holders.CommittedSince(u.removal)
}

// stopUndone ends the handles of the files whose commit may be undone, and stops the processes that have locked them.
// The handles matter most, since a process's close of one descriptor makes the mount forget that it has locked the file.
func (l *Locks) stopUndone(u *undone, search *holders.Search, stopped map[loss.Number]*inode.Inode) {
	if u == nil {
		return
	}
	for in := range l.Inodes.All {
		if !in.Use.Opens().Any() || !u.concerns(in) {
			continue
		}
		lockers := in.Holders.LoseRanges(search)
		in.Errors.LoseLocks(l.Sessions.Life, nil)
		in.Save()
		l.Env.Log.Error().Stringer("ino", in.Ino).Str("file", in.Path()).Msg("the file's last commit may be undone: its users must reopen it")
		x := loss.Entry{What: loss.Locks, Ino: in.Ino, Path: in.Path(), Owner: in.LockUID, By: lockers, Cause: errUndone}
		stopped[l.Env.Losses.Add(x)] = in
	}
}
