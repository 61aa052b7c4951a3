package recovery

import (
	"fmt"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// A lost change may be the only copy of a file, and any program may have relied on it: a script may leave the
// copying to sudo, to another session or to a worker. So after the first lost change, a reclaim withholds every
// deletion, truncation and replacement of an older file.

// beforeAll is the order of a change that may precede every other.
const beforeAll author.Order = 1

var errWithheld = fmt.Errorf("%w: an earlier change is lost, so the older file was kept", op.ErrLost)

// births has the stranded changes that have made an inode.
func (r *reclaim) births() map[wire.Ino]*strandedChange {
	births := map[wire.Ino]*strandedChange{}
	for _, ch := range r.changes {
		if ch.acknowledged && ch.makesInode() {
			births[ch.call.Req.GivenIno] = ch
		}
	}
	return births
}

func (ch *strandedChange) makesInode() bool {
	return delegation.MakesInode(ch.call.Req.Op) || ch.call.Req.Op == wire.OpTmpfile
}

// victim returns the file that a removal destroys, or 0 if that is not known.
func (ch *strandedChange) victim() wire.Ino {
	switch req := ch.call.Req; {
	case req.Op == wire.OpSetattr:
		return req.Ino
	case req.Op == wire.OpUnlink:
		return req.GivenIno
	case ch.inodes[3] != nil:
		return ch.inodes[3].Ino
	}
	return 0
}

func (ch *strandedChange) resizes() bool {
	return ch.call.Req.Op == wire.OpSetattr && ch.call.Req.Set&wire.SetSize != 0
}

// protectFrom withholds the destructions that follow a point, because a copy that was made then may be gone.
func (r *reclaim) protectFrom(at author.Order) {
	if r.firstLoss == 0 || at < r.firstLoss {
		r.firstLoss = at
	}
}

// destroysOlderFile reports whether a change deletes, truncates or replaces a file from before the outage.
func (ch *strandedChange) destroysOlderFile(births map[wire.Ino]*strandedChange) bool {
	return ch.call.Removes() && births[ch.victim()] == nil
}

// restoredData is back in the buffer of a file, and may not have reached the OSDs.
type restoredData struct {
	in     *inode.Inode
	from   author.Order // of its first write
	losses uint64       // the file's count of them when the data went back
}

// awaitRestored waits until the OSDs have the data that is back in the buffers. Data that they refuse, as in a full
// cluster, is a lost change like any other.
func (r *reclaim) awaitRestored(o *op.Op) {
	for len(r.buffered) > 0 && !r.over() {
		data := r.buffered[0]
		err := r.Data.Settle(o, data.in)
		if r.over() {
			return
		}
		if err != nil || data.in.Errors.Seq() != data.losses {
			r.protectFrom(data.from)
		}
		r.buffered = r.buffered[1:]
	}
}

// mustWithhold reports whether a change may destroy the original of something that is lost.
func (r *reclaim) mustWithhold(ch *strandedChange, births map[wire.Ino]*strandedChange) bool {
	if ch.resizes() && r.lostSizes[ch.victim()] { // it would cut the file that has stayed
		return true
	}
	if !ch.call.Removes() {
		return false
	}
	by, at := ch.call.Author()
	if r.cuts.AnyLock() && births[ch.victim()] == nil && r.processes.LeftNoTrace(by) { // it may have had that lock
		return true
	}
	if r.firstLoss == 0 || at < r.firstLoss {
		return false
	}
	if birth := births[ch.victim()]; birth != nil && ch.victim() != 0 {
		_, born := birth.call.Author()
		return born < r.firstLoss
	}
	return true
}

// onlyDeletes reports whether nothing is missing if the change is withheld, and a name merely comes back.
func (ch *strandedChange) onlyDeletes() bool {
	return delegation.Deletes(ch.call.Req.Op)
}

// withhold gives up a change. After a deletion, only a later change that needs the name is refused. After a
// replacement or truncation the file has its old content, so that is a lost change like any other: the program
// may go on to announce the new content, or to delete the file that still has it. Anybody's writes after a
// truncation go too, or the file would mix two versions.
func (r *reclaim) withhold(ch *strandedChange) {
	r.noteAbsent(ch)
	ch.withheld = true
	r.anyWithheld = true
	if !ch.onlyDeletes() {
		r.cut(ch.call.Author())
	}
	if f := r.files[r.Inodes.Get(ch.victim())]; f != nil && ch.resizes() {
		r.lose(f)
	}
}
