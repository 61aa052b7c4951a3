package recovery

import (
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// A lostWork is a loss whose authors are stopped at the end of the reclaim.
type lostWork struct {
	number loss.Number
	file   *inode.Inode // that they have made, written or truncated; nil for other changes
}

// reportChange records a request that the reclaim has given up.
func (r *reclaim) reportChange(o *op.Op, ch *strandedChange) {
	req, x := ch.call.Req, loss.Entry{Path: ch.path, Cause: op.ErrLost, FailsSyncs: true}
	if ch.withheld {
		x.Cause = errWithheld
	}
	work := lostWork{number: r.Replies.Lost(o, r.Replies.Describe(ch.call), x)}
	switch {
	case session.MakesFile(req.Op):
		work.file = ch.inodes[2]
	case req.Op == wire.OpSetattr:
		work.file = r.Inodes.Get(req.Ino)
	}
	if in := work.file; in != nil && ch.resizes() {
		in.Errors.LoseData(r.life)
		in.Save()
	}
	switch _, at := ch.call.Author(); {
	case req.Op == wire.OpUnlink || req.Op == wire.OpRename:
		r.Locks.NoteLostRemoval(r.Replies.Describe(ch.call).Inodes[0], at)
	case work.file != nil && ch.resizes():
		r.Locks.NoteLostRemoval(work.file.Location().Parent, at)
	}
	if !ch.withheld || !ch.onlyDeletes() { // a file that reappears stops nobody
		r.loseChange(ch)
		r.lostWork = append(r.lostWork, work)
	}
}

// stopLosers keeps the authors of the lost work from destroying what exists by now.
func (r *reclaim) stopLosers() {
	holderOf := func(by author.Author) (author.Author, bool) { return r.Env.Holders.Outermost(by, r.search) }
	stopped := false
	for _, work := range r.lostWork {
		var openFile wire.Ino
		if in := work.file; in != nil && in.Use.Opens().Write > 0 {
			openFile = in.Ino
		}
		stopped = r.Env.Losses.Stop(work.number, openFile, r.processes, holderOf) || stopped
	}
	if stopped {
		r.Env.Log.Warn().Msg("programs have lost changes, and get EIO if they delete or overwrite older files")
	}
}
