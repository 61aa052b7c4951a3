package mds

import (
	"fmt"
	"math"
	"strconv"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Whom a hand-over waits for, and what waits for a hand-over (export.go, import.go).

func onRank(n wire.Rank, text string) On {
	return On{Kind: "rank", Rank: int32(n), Text: fmt.Sprintf("mds rank %d %s", n, text)}
}

// moveOwners names whom q waits for when that has to do with a directory on its way; nil: it has not.
func (r *Rank) moveOwners(q *request.Request) []On {
	for _, x := range r.sortedExports() {
		if x.q == q && x.alive() {
			return r.exportOwners(x)
		}
	}
	switch q.Reason {
	case request.WaitExport:
		for _, ino := range []wire.Ino{q.Ino, q.NewDir, q.Other} {
			in := r.cache.Inode(ino)
			if in == nil {
				continue
			}
			if x := r.frozenBy(in); x != nil {
				on := On{Kind: "request", Client: x.q.Session.Instance.String(), Host: x.q.Session.Mount(), Tid: uint64(x.q.Tid), Ino: x.Root.Ino().String(), SinceMs: (r.env.Now - x.q.Began()) / 1e6}
				on.Text = fmt.Sprintf("%v of %s, which hands %s to mds rank %d: %s", x.q, r.asker(x.q), r.replicas.Ancestors.Path(x.Root), x.To, x.q.Reason)
				return []On{on}
			}
		}
	case request.WaitImport:
		for _, m := range r.subtrees.Sorted() {
			if m.State == record.Importing {
				return []On{onRank(m.Rank, fmt.Sprintf("to say whether %s is ours now", m.Path))}
			}
		}
	case whyNotActive:
		if m := r.subtrees.Get(q.Ino); m != nil {
			return []On{onRank(m.Rank, "to be active again")}
		}
		if in := r.cache.Inode(q.Ino); in != nil {
			if to, e := r.pinWanted(q, in); e == ok {
				return []On{onRank(to, "to be active again")}
			}
		}
	case whyAskedBack:
		if in := r.cache.Inode(q.Ino); in != nil {
			if dn, _ := in.CachedName(q.Name); dn != nil && r.subtrees.Get(dn.Ino()) != nil {
				return []On{onRank(r.subtrees.Get(dn.Ino()).Rank, fmt.Sprintf("to give %s back", r.subtrees.Get(dn.Ino()).Path))}
			}
		}
	}
	return nil
}

// asker is who asked for q, for people.
func (r *Rank) asker(q *request.Request) string {
	switch {
	case ext(q).wish != nil:
		return "mds." + strconv.Itoa(int(r.cfg.Rank))
	case q.IsInternal():
		return "another rank"
	}
	return q.Session.Mount()
}

// exportOwners names whom an attempt waits for.
func (r *Rank) exportOwners(x *export) (out []On) {
	switch {
	case x.cut.out > 0:
		return []On{onRank(x.To, fmt.Sprintf("to take directories below %s, which go before it; %d have gone", r.replicas.Ancestors.Path(x.Root), x.cut.gone))}
	case x.offered && !x.acked && len(x.lockers) > 0:
		return []On{onRank(x.To, fmt.Sprintf("to take %s, and to hear of %d clients which file locks they have there", r.replicas.Ancestors.Path(x.Root), len(x.lockers)))}
	case x.offered && !x.acked:
		return []On{onRank(x.To, "to take "+r.replicas.Ancestors.Path(x.Root))}
	case x.tree.phase == treeTrim:
		text := fmt.Sprintf("the OSDs: what is below %s is being written; %d directories are dirty, the journal begins at %d, not yet at %d", r.replicas.Ancestors.Path(x.Root), len(r.cache.DirtyDirs()), r.log.Start(), x.tree.mark)
		return []On{{Kind: "object", Ino: x.Root.Ino().String(), Text: text}}
	case x.tree.phase == treeDrain && len(x.tree.todo) == 0 && len(r.stats.Loading()) > 0:
		return []On{{Kind: "object", Ino: r.stats.Loading()[0].String(), Text: fmt.Sprintf("the OSDs: %d directories are read for the sums above them, ino %v first", len(r.stats.Loading()), r.stats.Loading()[0])}}
	case x.tree.phase != treeDrain || len(x.tree.todo) == 0:
		return nil // the lock, object or journal that it waits for is named like anybody's
	}
	if n := len(x.tree.leased); n > 0 {
		dn := x.tree.leased[n-1]
		for _, l := range dn.Leases() {
			out = append(out, On(r.caps.Revokes.Blocker(l.Holder.ID(), nil, dn)))
		}
		return out
	}
	in := x.tree.todo[len(x.tree.todo)-1]
	out = r.asksOn(in, math.MaxUint64)
	if len(out) == 0 {
		out = []On{onRank(r.cfg.Rank, fmt.Sprintf("to end what it does with ino %v", in.Ino()))}
	}
	return out
}
