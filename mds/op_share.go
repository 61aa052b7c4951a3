package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// ceph.dir.pin.shared: 1 lets all ranks have the names of a directory together (fragspread.go), 0 brings them back to its own. It is
// begun at once, and goes on in the background; read, it says how many ranks have some. Nothing is kept: parts that nobody uses go
// home by themselves. (CephFS has no such word: its balancer alone does this.)
const sharedXattr = "ceph.dir.pin.shared"

const mostSharing = 128 // a stat asks them all

var opShare = opDesc{
	name: "share",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		if !in.IsDir() {
			return eNOTDIR
		}
		if v := string(q.Xval); q.Op == wire.OpSetxattr && v != "0" && v != "1" {
			return eINVAL
		}
		if r.full() {
			return eNOSPC
		}
		q.In = in
		return q.FetchHeader(in)
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		over := []wire.Rank{r.cfg.Rank}
		if q.Op == wire.OpSetxattr && string(q.Xval) == "1" {
			over = r.sharers()
		}
		ino := q.In.Ino()
		r.spreadDir(ino, over, sharedXattr+" is set", func(e errno.Code) {
			if e != ok {
				r.logf(LogWarn, "%v: %d ranks have its names and %d should, but of the rest %s", ino, r.sharing(ino), len(over), stays(e))
			}
		})
		q.ReplyInode(q.In)
		return ok
	},
}

// sharers are the ranks that can have a part now: ours first.
func (r *Rank) sharers() []wire.Rank {
	over := []wire.Rank{r.cfg.Rank}
	for n := range wire.Rank(r.env.FSMap.MaxRanks) {
		if in, there := r.env.FSMap.Ranks[n]; there && in.State == stateActive && n != r.cfg.Rank && len(over) < mostSharing {
			over = append(over, n)
		}
	}
	return over
}

// sharing counts the ranks that have names of a directory of ours.
func (r *Rank) sharing(ino wire.Ino) int {
	at := map[wire.Rank]bool{r.cfg.Rank: true}
	for _, m := range r.subtrees.ExportedFrags(ino) {
		at[m.Rank] = true
	}
	return len(at)
}
