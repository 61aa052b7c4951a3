package takeover

import (
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// The data that has died with the predecessor may have been the copy of a file whose deletion it had not sent
// yet. So a successor that finds lost data withholds the inherited deletions of older files, as a reclaim does.
// It sends those on which a later change depends, since a crash is to cost no other change of a name.

type requestID struct {
	rank wire.Rank
	tid  wire.Tid
}

// hasLostData leaves out the files whose data is in an inherited flush.
func (r *Resumption) hasLostData() bool {
	flushed := map[wire.Ino]bool{}
	for _, m := range r.inherited {
		if flush, isFlush := m.Body.(*wire.CapUpdate); isFlush && len(flush.Inline) > 0 {
			in := r.Inodes.Get(flush.Ino)
			flushed[flush.Ino] = in != nil && uint64(len(flush.Inline)) >= in.Attr.Size
		}
	}
	for in := range r.Inodes.All {
		if in.Saved != nil && in.Saved.Unsynced && in.Saved.Nlink > 0 && !flushed[in.Ino] {
			return true
		}
	}
	return false
}

// deletionsToWithhold selects among the inherited messages, which are in the order of each rank.
func deletionsToWithhold(messages []mountstate.Message) map[requestID]bool {
	var requests []*wire.Request
	ids := map[*wire.Request]requestID{}
	for _, m := range messages {
		if req, isRequest := m.Body.(*wire.Request); isRequest {
			requests = append(requests, req)
			ids[req] = requestID{m.Rank, m.Tid}
		}
	}
	optional := delegation.OptionalDeletions(requests)
	withheld := map[requestID]bool{}
	made, notEmpty := map[wire.Ino]bool{}, map[wire.Ino]bool{}
	for _, req := range requests {
		switch {
		case delegation.MakesInode(req.Op):
			made[req.GivenIno] = true
		case optional[req] && (req.Op == wire.OpUnlink && !made[req.GivenIno] || notEmpty[req.GivenIno]):
			withheld[ids[req]] = true
			notEmpty[req.Ino] = true
		}
	}
	return withheld
}
