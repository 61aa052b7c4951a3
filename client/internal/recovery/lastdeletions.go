package recovery

import (
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// lastDeletions are the deletions that wait for the end of a replay, when it is known whether anything is
// lost. A program may delete a file first, and then write its copy from an open descriptor or from memory.
type lastDeletions struct {
	optional map[*wire.Request]bool
	births   map[wire.Ino]*strandedChange
	notEmpty map[wire.Ino]bool // directories in which a deletion waits
	waiting  []step
}

func newLastDeletions(steps []step, births map[wire.Ino]*strandedChange) *lastDeletions {
	var requests []*wire.Request
	for _, s := range steps {
		if s.change != nil {
			requests = append(requests, s.change.call.Req)
		}
	}
	return &lastDeletions{optional: delegation.OptionalDeletions(requests), births: births, notEmpty: map[wire.Ino]bool{}}
}

// postponeDeletion reports whether a step is left for the end. A deletion whose name another host has
// changed is not, because its refusal must cut the program's later changes.
func (r *reclaim) postponeDeletion(o *op.Op, last *lastDeletions, s step) bool {
	req := s.change.call.Req
	ofOlderFile := req.Op == wire.OpUnlink && last.births[req.GivenIno] == nil
	if !last.optional[req] || !ofOlderFile && !last.notEmpty[req.GivenIno] || !r.stillNames(o, s.change) {
		return false
	}
	last.notEmpty[req.Ino] = true
	last.waiting = append(last.waiting, s)
	return true
}

// stillNames reports whether the name in a deletion leads to the inode that the program has deleted.
func (r *reclaim) stillNames(o *op.Op, ch *strandedChange) bool {
	req := ch.call.Req
	return r.leadsTo(o, ch.rank, place{entryName{req.Ino, req.Name}, req.GivenIno}, wire.ReqReclaim)
}

// finishDeletions follows all other steps. A refusal comes too late for a cut, so it withholds the deletion.
func (r *reclaim) finishDeletions(o *op.Op, last *lastDeletions) {
	r.spreadCuts()
	for _, s := range last.waiting {
		switch {
		case r.over():
			return
		case r.isCut(s.by, s.at):
			r.loseChange(s.change)
		case r.firstLoss != 0 && s.change.call.Req.Op == wire.OpUnlink:
			r.withhold(s.change)
		case r.repeat(o, s.change) != nil && !r.over():
			r.withhold(s.change)
		}
	}
}
