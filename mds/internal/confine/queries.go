package confine

import "github.com/capstan-fs/capstan/wire"

// queryTimeoutNs is how long a rank waits for a ScopeReply before it starts over.
const queryTimeoutNs = 1e9

// Question is a ScopeQuery, without its ID, and the rank that is to answer it.
type Question struct {
	To    wire.Rank
	Query wire.ScopeQuery
}

// Queries are a rank's unanswered ScopeQuery messages. Equal questions share one, so that a
// reconnect with many caps in a subtree asks once.
type Queries struct {
	lastID     uint32
	byID       map[uint64]*query
	byQuestion map[Question]*query
	order      []*query // by deadline
}

type query struct {
	Question
	id       uint64
	deadline int64
	waiters  []func(Inode)
}

// Ask registers done for the answer, and returns the message to send, if any. epoch distinguishes
// the rank's incarnations.
func (qs *Queries) Ask(question Question, epoch wire.Epoch, now int64, done func(Inode)) *wire.ScopeQuery {
	if q := qs.byQuestion[question]; q != nil {
		q.waiters = append(q.waiters, done)
		return nil
	}
	if qs.byID == nil {
		qs.byID, qs.byQuestion = map[uint64]*query{}, map[Question]*query{}
	}
	qs.lastID++
	q := &query{question, uint64(epoch)<<32 | uint64(qs.lastID), now + queryTimeoutNs, []func(Inode){done}}
	qs.byID[q.id], qs.byQuestion[question], qs.order = q, q, append(qs.order, q)
	question.Query.ID = q.id
	return &question.Query
}

// Answer ends a query. A late or repeated reply is ignored.
func (qs *Queries) Answer(m *wire.ScopeReply) {
	q := qs.byID[m.ID]
	if q == nil {
		return
	}
	delete(qs.byID, q.id)
	delete(qs.byQuestion, q.Question)
	for len(qs.order) > 0 && qs.byID[qs.order[0].id] == nil {
		qs.order = qs.order[1:]
	}
	for _, done := range q.waiters {
		done(Inode{Position(m.Position), m.Mode, m.UID, m.GID, m.HasACL})
	}
}

// Expire answers overdue queries with Unknown.
func (qs *Queries) Expire(now int64) {
	for len(qs.order) > 0 && qs.order[0].deadline <= now {
		qs.Answer(Inode{Position: Unknown}.Reply(qs.order[0].id))
	}
}

// Due is when Expire has work to do; 0: never.
func (qs *Queries) Due() int64 {
	if len(qs.order) == 0 {
		return 0
	}
	return qs.order[0].deadline
}

// Reply is the answer to the query with this id.
func (in Inode) Reply(id uint64) *wire.ScopeReply {
	return &wire.ScopeReply{ID: id, Position: int32(in.Position), Mode: in.Mode, UID: in.UID, GID: in.GID, HasACL: in.HasACL}
}
