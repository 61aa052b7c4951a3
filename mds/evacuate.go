package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Evacuate: a rank that there should not be any more hands over what it has (retire.go stops it then). A
// directory goes to the rank that has its name; the names of what third ranks have below it go along. Then the files
// go that live in no directory of the tree (movefile.go).
//
// It goes on under load: each try is kept to the freeze budget, and only what has failed a few times may take
// as long as it takes.

// evacuation is what a rank that is to stop has tried.
type evacuation struct {
	next  timer.Timer // when what stayed is tried again
	tries map[wire.Ino]int
	seeks map[wire.Ino]bool // files that are on their way to be handed over
	busy  int               // hand-overs under way
}

const (
	evacuateEvery   = 1e9
	evacuateAtOnce  = 4
	evacuatePatient = 5 // tries that are kept to the freeze budget
)

// evacuate begins what can be begun.
func (r *Rank) evacuate() {
	ev := &r.evac
	if !r.env.Retiring() || r.env.State != stateActive {
		r.env.Timers.Stop(&ev.next)
		r.evac = evacuation{}
		return
	}
	if r.env.Now < ev.next.At() {
		return
	}
	r.env.Timers.Set(&ev.next, r.env.Now+evacuateEvery)
	if ev.tries == nil {
		ev.tries, ev.seeks = map[wire.Ino]int{}, map[wire.Ino]bool{}
	}
	for _, m := range r.subtrees.Sorted() {
		if m.State == record.Imported && !r.subtrees.Apart(m) && ev.busy < evacuateAtOnce && r.exports[m.Ino] == nil {
			r.sendTo(m.Ino, m.Path, m.Rank)
		}
	}
	if r.Owned() == 0 {
		r.evacuateFiles() // no name can come to them from here any more
	}
	r.settle()
}

func (r *Rank) whyRetire() string {
	return fmt.Sprintf("rank %d is to stop", r.cfg.Rank)
}

// sendTo hands a directory to the rank that has its name, or a file to one of its names'.
func (r *Rank) sendTo(ino wire.Ino, path string, to wire.Rank) {
	ev := &r.evac
	ev.busy++
	n := ev.tries[ino]
	ev.tries[ino]++
	w := r.handOver(ino, to, r.whyRetire(), func(e errno.Code) {
		ev.busy = max(0, ev.busy-1)
		delete(ev.seeks, ino)
		if e == ok {
			delete(ev.tries, ino)
			r.env.Timers.Set(&ev.next, r.env.Now)
		} else if n%60 == evacuatePatient { // it is tried again all the time: the log hears of it once a minute
			r.logf(LogWarn, "rank %d is to stop, and %s does not go to rank %d yet: %s", r.cfg.Rank, path, to, stays(e))
		}
	})
	w.patient = n >= evacuatePatient
}

// stays is why a directory was not handed over, for people.
func stays(e errno.Code) string {
	switch e {
	case eSTALE:
		return "its rank does not have it any more"
	case eBUSY:
		return "it is in use in a way that cannot be moved now"
	case ePERM:
		return "there is a pinned directory below it"
	case eAGAIN:
		return "the other rank is not active"
	case e2BIG:
		return "there are too many names below it"
	case eNOSPC:
		return "the OSDs are full"
	case eTIMEDOUT:
		return "it would have stood still for longer than the freeze budget (mds_freeze_budget)"
	}
	return fmt.Sprintf("errno %d", e)
}
