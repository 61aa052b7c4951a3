package migrate

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Reasons for parking a request.
const (
	whyPieces   = "directories below go to the other rank first"
	whyFlush    = "the directories are being written"
	whyPeerDown = "the other rank is failing over"
	whyRecall   = "another rank is asked for the directory"
)

// awaited is the state of a request that waits for another rank outside of an export.
type awaited struct {
	on      []waits.Blocker
	refusal errno.Code // of a recall
}

// Users names the clients and requests that keep an inode in use.
type Users func(in *cache.Inode, exceptClient uint64) []waits.Blocker

// Blockers names whom q waits for, if it drives or awaits a migration.
func (m *Migrator) Blockers(q *request.Request, users Users) []waits.Blocker {
	switch x := m.drivenBy(q); {
	case q.Reason == whyPeerDown || q.Reason == whyRecall:
		return request.State[awaited](q).on
	case x != nil:
		return x.blockers(users)
	case q.Reason == request.WaitExport && m.exports[q.Ino] != nil:
		return m.exports[q.Ino].asBlocker()
	case q.Reason == request.WaitExport:
		for _, ino := range []wire.Ino{q.Ino, q.NewDir, q.Other} {
			if frozen := m.Subtrees.FrozenBy(m.Cache.Inode(ino)); frozen != nil {
				return m.exports[frozen.Root.Ino()].asBlocker()
			}
		}
	case q.Reason == request.WaitImport:
		for _, row := range m.Subtrees.Sorted() {
			if row.Is(record.Importing) {
				return waits.Rank(row.Rank, "to say whether %s is ours now", row.Path)
			}
		}
	}
	return nil
}

// Initiator names who asked for q.
func (m *Migrator) Initiator(q *request.Request) string {
	if _, own := q.Handler.(*move); own {
		return fmt.Sprintf("mds.%d", m.Env.Rank)
	} else if q.IsInternal() {
		return "another rank"
	}
	return q.Session.Mount()
}

func (x *export) asBlocker() []waits.Blocker {
	q := x.q
	if !x.q.Alive() {
		return nil
	}
	return []waits.Blocker{{Kind: "request", Client: q.Session.Instance.String(), Host: q.Session.Mount(),
		Tid: uint64(q.Tid), Ino: q.Ino.String(), SinceMs: (x.Env.Now - q.Began()) / 1e6,
		Text: fmt.Sprintf("%v of %s, which hands %s to mds rank %d: %s", q, x.Initiator(q.Request), x.Ancestors.Path(x.Root), x.To, q.Reason)}}
}

func (x *export) blockers(users Users) (list []waits.Blocker) {
	switch path, loading := x.Ancestors.Path(x.Root), x.Stats.Loading(); {
	case x.pieces.running > 0:
		return waits.Rank(x.To, "to take directories below %s, which go before it; %d have gone", path, x.pieces.done)
	case x.lockDeadline() != 0:
		return waits.Rank(x.To, "to take %s, and to hear of %d clients which file locks they have there",
			path, len(x.lockClients))
	case x.phase == Offered:
		return waits.Rank(x.To, "to take %s", path)
	case x.phase == Trimming:
		return waits.OSDs(x.Root.Ino(), "what is below %s is being written; %d directories are dirty, "+
			"the journal begins at %d, not yet at %d", path, len(x.Cache.DirtyDirs()), x.Log.Start(), x.trimTo)
	case x.phase != Draining:
	case len(x.leased) > 0:
		dn := x.leased[len(x.leased)-1]
		list = waits.Name(len(dn.Leases()), "clients", func(i int) waits.Blocker {
			return x.Caps.Revokes.Blocker(dn.Leases()[i].Holder.ID(), nil, dn)
		})
	case len(x.busy) > 0:
		in := x.busy[len(x.busy)-1]
		if list = users(in, 0); len(list) == 0 {
			return waits.Rank(x.Env.Rank, "to end what it does with %v", in)
		}
	case len(loading) > 0:
		return waits.OSDs(loading[0], "%d directories are read for their statistics, ino %v first", len(loading), loading[0])
	}
	return list
}
