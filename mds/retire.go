package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Retire: the monitors want fewer ranks than this one's number asks for. It stops when it owns
// nothing: no directory of the tree, no inode that is still being purged. Its sessions are closed,
// its journal is trimmed to one segment, and the next holder, should the number be raised again,
// finds an empty rank with the inode ranges it had.

// retire stops a rank that there should not be, once it can.
func (r *Rank) retire() {
	if !r.env.Retiring() || r.env.State != clustermap.RankActive || r.Owned() > 0 || r.subtrees.Len()+len(r.exports)+r.txns.Len() > 0 || !r.empty() || r.answersOnTheirWay() {
		return
	}
	r.logf(LogInfo, "rank %d stops: there should be %d ranks, and it owns nothing", r.cfg.Rank, r.env.FSMap.MaxRanks)
	r.setState(clustermap.RankStopping)
	for _, s := range slices.Clone(r.sessions.All()) {
		if s.Alive() {
			r.sessions.Close(s, 0)
		}
	}
	r.stop()
}

// retireRest is how long after an answer to a change a rank goes on that is to stop. Whoever did not get it asks again, and is
// answered from the completed set; when the rank has stopped rank 0 would do it a second time.
const retireRest = 1e9

// answersOnTheirWay reports whether somebody may not have heard yet what came of a change.
func (r *Rank) answersOnTheirWay() bool {
	return slices.ContainsFunc(r.sessions.All(), func(s *sessions.Session) bool {
		return s.Alive() && s.Done.Len() > 0 && (s.Queued() > 0 || r.env.Now < s.LastReply()+retireRest)
	})
}

// empty reports whether the rank owns nothing that a client could name or an OSD still has.
func (r *Rank) empty() bool {
	for i := range wire.SystemShards {
		for _, ino := range []wire.Ino{wire.StrayDir(r.cfg.Rank, i), wire.LinksDir(r.cfg.Rank, i)} {
			in := r.cache.Inode(ino)
			if in == nil {
				return false // the base directory is still being read
			}
			if d := r.cache.DirOf(in); !d.Complete() {
				r.cache.Fetch(d) // its end looks again
				return false
			} else if d.Len() > 0 {
				return false
			}
		}
	}
	return true
}

// Owned counts the directories at the top of what the rank owns of the tree: with any, it cannot stop.
func (r *Rank) Owned() int { return len(r.Subtrees()) }

// Left counts what a rank that has stopped leaves: with any, somebody must hold it, however many ranks there should be.
func (r *Rank) Left() int {
	n := r.Owned() + r.subtrees.Len()
	for i := range wire.SystemShards {
		for _, ino := range []wire.Ino{wire.StrayDir(r.cfg.Rank, i), wire.LinksDir(r.cfg.Rank, i)} {
			if in := r.cache.Inode(ino); in == nil || in.Dir() == nil || !in.Dir().Complete() {
				n++ // nobody has looked
			} else {
				n += in.Dir().Len()
			}
		}
	}
	return n
}
