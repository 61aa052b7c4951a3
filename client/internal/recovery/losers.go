package recovery

import (
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// A loser has seen a change succeed that the reclaim has given up.
type loser struct {
	by   author.Author
	file *inode.Inode // that it has made, written or truncated; nil for other changes
}

func (r *reclaim) loserOf(ch *strandedChange) loser {
	by, _ := ch.call.Author()
	switch req := ch.call.Req; {
	case session.MakesFile(req.Op):
		return loser{by, ch.inodes[2]}
	case req.Op == wire.OpSetattr:
		return loser{by, r.Inodes.Get(req.Ino)}
	}
	return loser{by: by}
}

// stopLosers keeps them from destroying what exists by now. It leaves out those that have lost a lock:
// they change nothing until they close that file, which tells them that all their unsynced work is lost.
func (r *reclaim) stopLosers() {
	now := r.Env.Wall()
	stopped := map[author.Author]bool{} // at most one for each loser
	for x := range r.losers {
		if !stopped[x.by] && len(r.Env.Holders.LostBy(x.by)) > 0 {
			continue
		}
		stopped[x.by] = true
		var reportedBy wire.Ino
		if in := x.file; in != nil && in.Use.Opens().Write > 0 {
			reportedBy = in.Ino
		}
		r.Env.Stops.Add(r.processes, x.by, reportedBy, now)
	}
	if len(stopped) > 0 {
		r.Env.Log.Warn().Msg("programs have lost changes, and get EIO if they delete or overwrite older files")
	}
}
