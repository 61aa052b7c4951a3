package migrate

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// recall parks q until the foreign fragment of dn has returned, so that it can be removed. It fails
// if the other rank keeps the fragment, as it does unless that is empty.
func (m *Migrator) recall(q *request.Request, dn *cache.Dentry) errno.Code {
	state := request.State[awaited](q)
	if state.refusal != errno.OK {
		return state.refusal
	}
	row, e := q.SubtreeOf(dn)
	if e != errno.OK {
		return e
	}
	if len(row.List) == 0 { // later requests ask again, since this answer may be older than they are
		m.Peers.Send(row.Rank, 0, &wire.GiveBack{Ino: row.Ino})
		row.Wait(func() { state.refusal = errno.Code(row.Refusal) })
	}
	row.Wait(q.Waker())
	state.on = waits.Rank(row.Rank, "to give %s back", row.Path)
	return q.Park(whyRecall)
}

func (m *Migrator) onRecallRefused(msg *wire.Kept) {
	if row := m.Subtrees.Get(msg.Ino); row.Is(record.Exported) {
		row.Refusal = msg.Errno
		if row.Denied { // the obstacle was here, so the request tries again
			row.Refusal, row.Denied = 0, false
		}
		row.Wake()
		row.Refusal = 0
	}
}

func (m *Migrator) onRecall(from wire.Rank, ino wire.Ino) {
	retry := func() { m.onRecall(from, ino) }
	switch row := m.Subtrees.Get(ino); {
	case m.Transactions.AfterLinking(ino, retry):
	case row == nil || row.Rank != from:
		m.send(from, &wire.Kept{Ino: ino, Errno: uint32(errno.ESTALE)})
	case row.Is(record.Importing):
		row.Wait(retry)
	case row.Is(record.Imported) && !m.HasInternal("giveback", ino):
		m.Internal("giveback", ino, giveBack{m}).Run()
	}
}

// giveBack is the operation that answers a recall. Ranks before version 0.6.0 recall directories too.
type giveBack struct{ *Migrator }

func (m giveBack) Plan(q *request.Request) errno.Code  { return m.report(q, m.plan(q)) }
func (m giveBack) Apply(q *request.Request) errno.Code { return m.report(q, m.Migrator.Apply(q)) }

func (m giveBack) plan(q *request.Request) (e errno.Code) {
	if q.In, e = q.Inode(q.Ino); e != errno.OK {
		return e
	}
	q.Disown()
	row := m.Subtrees.Get(q.Ino)
	switch d, e := q.Fetch(q.In); {
	case e != errno.OK:
		return e
	case d.Header.Entries != 0:
		return errno.ENOTEMPTY
	case row == nil:
		return errno.ESTALE // it was renamed into a local directory
	}
	if e := m.Dissolve(q, q.In); e != errno.OK { // its fragments at other ranks may have entries
		return e
	}
	return m.Migrator.Plan(q, row.Rank, 0, Options{Patient: true})
}

// report sends a refusal. If the directory has moved on, its new rank announces that instead.
func (m giveBack) report(q *request.Request, e errno.Code) errno.Code {
	if row := m.Subtrees.Get(q.Ino); row != nil && e != errno.OK && e != errno.Parked && e != errno.Redirected {
		m.send(row.Rank, &wire.Kept{Ino: q.Ino, Errno: uint32(e)})
	}
	return e
}
