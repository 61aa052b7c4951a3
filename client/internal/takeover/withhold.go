package takeover

import (
	"slices"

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

func deletes(code wire.Op) bool { return code == wire.OpUnlink || code == wire.OpRmdir }

// deletionsToWithhold selects among the inherited messages, which are in the order of each rank.
func deletionsToWithhold(messages []mountstate.Message) map[requestID]bool {
	optional := optionalDeletions(messages)
	withheld := map[requestID]bool{}
	made, notEmpty := map[wire.Ino]bool{}, map[wire.Ino]bool{}
	for _, m := range messages {
		req, isRequest := m.Body.(*wire.Request)
		switch id := (requestID{m.Rank, m.Tid}); {
		case !isRequest:
		case delegation.MakesInode(req.Op):
			made[req.GivenIno] = true
		case optional[id] && (req.Op == wire.OpUnlink && !made[req.GivenIno] || notEmpty[req.GivenIno]):
			withheld[id] = true
			notEmpty[req.Ino] = true
		}
	}
	return withheld
}

// optionalDeletions returns the deletions that no later change needs.
func optionalDeletions(messages []mountstate.Message) map[requestID]bool {
	type entry struct {
		dir  wire.Ino
		name string
	}
	optional := map[requestID]bool{}
	usedAgain, mustBeEmpty := map[entry]bool{}, map[wire.Ino]bool{}
	for _, m := range slices.Backward(messages) {
		req, isRequest := m.Body.(*wire.Request)
		if !isRequest {
			continue
		}
		name := entry{req.Ino, req.Name}
		switch {
		case !deletes(req.Op):
			usedAgain[name] = true
			usedAgain[entry{req.NewDir, req.NewName}] = true
		case usedAgain[name] || mustBeEmpty[req.Ino]:
			mustBeEmpty[req.GivenIno] = true
		default:
			optional[requestID{m.Rank, m.Tid}] = true
		}
	}
	return optional
}
