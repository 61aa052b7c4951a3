package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A rehearsal goes through the steps as the replay will, and changes nothing. One loss causes others: a withheld change
// cuts its program, and a change fails if it needs one that is absent. Either can cost the new version of a file that
// an earlier step has removed.
type rehearsal struct {
	names    map[entryName]bool // that absent changes have named
	unborn   map[wire.Ino]bool
	notEmpty map[wire.Ino]bool // directories from which an absent change takes a name
}

// rehearse adds the cuts that follow from the known ones, until there are no more.
func (r *reclaim) rehearse(steps []step, withholds func(*strandedChange) bool, rewritten rewrites) {
	for r.spreadDue = true; r.spreadDue && !r.over(); {
		r.spreadCuts()
		firstLoss := r.firstLoss
		h := rehearsal{names: map[entryName]bool{}, unborn: map[wire.Ino]bool{}, notEmpty: map[wire.Ino]bool{}}
		for _, s := range steps {
			ch := s.change
			switch {
			case ch == nil:
				if h.unborn[s.file.in.Ino] {
					r.cutRun(s.file.runs[s.run])
				}
				continue
			case r.isCut(s.by, s.at):
			case h.lacksWhatItNeeds(ch):
				r.cut(s.by, s.at)
			// These cuts begin behind the change, which the replay then reports as withheld.
			case r.losesNewVersion(ch, rewritten), !ch.onlyDeletes() && withholds(ch):
				r.cut(s.by, s.at+1)
			case ch.onlyDeletes() && (h.notEmpty[ch.subject()] || withholds(ch)):
			default:
				continue
			}
			h.noteAbsent(ch)
		}
		r.spreadDue = r.spreadDue || r.firstLoss != firstLoss
	}
}

func (h rehearsal) lacksWhatItNeeds(ch *strandedChange) bool {
	return h.unborn[ch.call.Req.Ino] || h.unborn[ch.subject()] ||
		slices.ContainsFunc(ch.names(), func(name entryName) bool { return h.names[name] || h.unborn[name.dir] })
}

func (h rehearsal) noteAbsent(ch *strandedChange) {
	req := ch.call.Req
	for _, name := range ch.names() {
		h.names[name] = true
	}
	switch {
	case ch.makesInode():
		h.unborn[req.GivenIno] = true
	case ch.onlyDeletes() || req.Op == wire.OpRename:
		h.notEmpty[req.Ino] = true
	}
}
