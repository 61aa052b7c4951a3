package scrub

import (
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// vote is what one replica has of an object.
type vote struct {
	id     wire.OSDID
	obj    wire.ScrubObj
	exists bool
}

// same reports whether both would give a client the same answers.
func (v vote) same(w vote) bool {
	return v.exists == w.exists && v.obj.Version == w.obj.Version && v.obj.Size == w.obj.Size && v.obj.Digest == w.obj.Digest
}

func (v vote) damaged() bool { return v.exists && v.obj.Bad }

// majority finds the vote that more than half of the undamaged replicas share.
func majority(votes []vote) (vote, bool) {
	sound := slices.DeleteFunc(slices.Clone(votes), vote.damaged)
	for _, v := range sound {
		n := 0
		for _, w := range sound {
			if v.same(w) {
				n++
			}
		}
		if 2*n > len(sound) {
			return v, true
		}
	}
	return vote{}, false
}

// judge compares the copies of one object, counts what it finds and starts repairs.
func (s *Scrubber) judge(name string) {
	r := s.run
	first := !r.secondPass
	wasUndecided, deferred := r.deferred[name]
	if !first && !deferred {
		return
	}
	if s.changed(name) {
		if first {
			r.sum.Skipped++
		}
		if r.own[name].Bad { // an object that is always being written would never be repaired
			s.Repairer.Suspect(name)
		}
		return
	}
	if first {
		r.sum.Objects++
	}
	own, exists := r.own[name]
	votes := []vote{{s.env.ID, own, exists}}
	for _, q := range s.Set.Members() {
		o, exists := r.maps[q.ID][name]
		votes = append(votes, vote{q.ID, o, exists})
	}
	good, decided := majority(votes)
	if !decided {
		if first {
			s.undecided(name, votes)
		} else {
			s.shareGoodPieces(name, votes[1:])
		}
		return
	}
	if !first && wasUndecided {
		r.sum.Unsure--
	}
	count := first || wasUndecided
	for _, v := range votes {
		switch {
		case v.damaged() && count:
			r.sum.Bad++
		case !v.same(good) && count:
			r.sum.Differ++
		}
		if v.damaged() || r.repair && !v.same(good) {
			s.repairCopy(name, v, good, votes[0])
		}
	}
}

// undecided records an object without a majority. If all copies are damaged, other OSDs are asked.
func (s *Scrubber) undecided(name string, votes []vote) {
	s.run.sum.Unsure++
	s.Repairer.MarkUndecided(name)
	if !slices.ContainsFunc(votes, func(v vote) bool { return !v.damaged() }) {
		s.Repairer.RepairAgain(name)
		s.run.deferToSecondPass(name, true)
	}
}

// shareGoodPieces gives members what the primary has collected of an object that nobody has whole.
func (s *Scrubber) shareGoodPieces(name string, members []vote) {
	r := s.run
	for _, v := range members {
		if v.obj.Lacks.None() {
			continue
		}
		r.sending++
		s.Repairer.SendCopy(sched.Scrub, v.id, name, v.obj.Lacks, func(error) { // it counts as unsure either way
			r.sending--
			s.proceed()
		})
	}
}

func (r *run) deferToSecondPass(name string, undecided bool) {
	if r.secondPass {
		return // the primary's copy was not repaired
	}
	if r.deferred == nil {
		r.deferred = map[string]bool{}
	}
	r.deferred[name] = undecided
}

// repairCopy brings the good copy to the replica with the bad one. Own is the primary's vote.
func (s *Scrubber) repairCopy(name string, bad, good, own vote) {
	r := s.run
	switch {
	case bad.id == own.id && !good.exists:
		r.sum.Unsure++ // a vote never removes the primary's object
	case bad.id == own.id:
		s.repairOwn(name, own, good)
	case good.exists && (own.damaged() || !own.same(good)): // the primary's copy comes first
		if !r.secondPass && !r.repair && !own.damaged() {
			s.repairOwn(name, own, good)
		}
		r.deferToSecondPass(name, false)
	default:
		r.sending++
		s.Repairer.SendCopy(sched.Scrub, bad.id, name, bad.obj.Lacks, func(err error) {
			r.sending--
			switch {
			case err == nil:
				r.sum.Mended++
			case !errors.Is(err, object.ErrLarge): // changed since it was read; the next scrub repairs it
			case bad.exists && bad.obj.Version == good.obj.Version:
				r.large = append(r.large, largeRepair{name: name, peer: bad.id})
			default:
				r.sum.Unsure++
			}
			s.proceed()
		})
	}
}

// repairOwn replaces the primary's copy.
func (s *Scrubber) repairOwn(name string, own, good vote) {
	r := s.run
	inParts := len(own.obj.Lacks.Keys) > 0 && s.Repairer.Unfound(name) // a key of a large omap may have changed
	switch {
	case !own.exists || own.obj.Bad && !inParts || own.obj.Version != good.obj.Version:
		s.Repairer.RepairFound(name)
		r.sum.Mended++
	case !slices.ContainsFunc(r.large, func(x largeRepair) bool { return x.own && x.name == name }):
		r.large = append(r.large, largeRepair{name: name, peer: good.id, own: true})
	}
}
