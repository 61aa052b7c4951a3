package author

import (
	"os"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/extent"
)

// A shell runs a job with a thread and a child, and a sibling. The process 99 has ended. The job and its sibling
// have each left an orphan to the process 1.
func family() *Processes {
	p := &Processes{byThread: map[uint32]process{}}
	for thread, ids := range map[uint32][4]uint32{1: {1, 0, 1, 1}, 10: {10, 1, 10, 10}, 20: {20, 10, 10, 20}, 21: {20, 10, 10, 20},
		30: {30, 20, 30, 30}, 40: {40, 10, 10, 40}, 50: {50, 1, 10, 20}, 51: {51, 50, 51, 51}, 60: {60, 1, 10, 40}, 99: {}} {
		p.byThread[thread] = process{pid: ids[0], parent: ids[1], session: ids[2], group: ids[3]}
	}
	return p
}

func TestWhomALossConcerns(t *testing.T) {
	job := Author{1, 20, 10}
	for name, c := range map[string]struct {
		who          Author
		lock, change bool
	}{
		"a thread":                  {Author{1, 21, 10}, true, true},
		"a child of another user":   {Author{2, 30, 30}, true, true},
		"the parent":                {Author{1, 10, 10}, false, true},
		"a sibling":                 {Author{1, 40, 10}, false, false},
		"an orphan":                 {Author{1, 50, 10}, true, false},
		"a child of that orphan":    {Author{1, 51, 51}, true, false},
		"a sibling's orphan":        {Author{1, 60, 10}, false, false},
		"ended":                     {Author{1, 99, 10}, true, true},
		"ended, of another session": {Author{1, 99, 11}, false, false},
		"ended, of another user":    {Author{2, 99, 10}, true, false},
		"ended, its pid reused":     {Author{1, 21, 11}, false, false},
		"a child before its setsid": {Author{1, 30, 10}, true, true},
		"invisible":                 {Author{UID: 1}, true, true},
	} {
		covers := func(from, at Order) bool { return Cuts{job: from}.Covers(family(), c.who, at) }
		if covers(0, 1) != c.lock || covers(5, 6) != c.change || covers(5, 4) {
			t.Errorf("%s: by a lock %v, by an earlier change %v, by a later one %v", name, covers(0, 1), covers(5, 6), covers(5, 4))
		}
	}
}

// The holders of the open file are listed beside the locker, so the rest of its session is not guessed at.
func TestALockerThatHasEndedStopsNoRunningProcess(t *testing.T) {
	locker, sibling := Author{1, 99, 10}, Author{1, 40, 10}
	if family().UnderLock(sibling, locker) || !family().UnderLock(sibling, Author{UID: 1, Session: 10}) {
		t.Error("only a holder without a thread stands for its session")
	}
}

func TestAContainersFirstProcessAdoptsOrphans(t *testing.T) {
	for _, inContainer := range []bool{false, true} {
		p := family()
		p.byThread[10] = process{pid: 10, parent: 1, session: 10, group: 10, adopts: inContainer}
		p.byThread[50] = process{pid: 50, parent: 10, session: 10, group: 20}
		if got := p.UnderLock(Author{1, 50, 10}, Author{1, 20, 10}); got != inContainer {
			t.Errorf("in a container: %v, but under the lock: %v", inContainer, got)
		}
	}
}

func TestReadsThisProcess(t *testing.T) {
	if got := readProcess(uint32(os.Getpid())); int(got.pid) != os.Getpid() || int(got.parent) != os.Getppid() {
		t.Errorf("got %+v", got)
	}
}

func TestHistoryIsBoundedAndSpansAllWrites(t *testing.T) {
	var w Writes
	for i := range uint64(3 * maxRuns) {
		w.Add(Run{By: Author{UID: uint32(i % 2)}, At: Order(i + 1), Range: extent.At(i, 1)}, 0, false)
	}
	runs := w.Runs(0)
	if first := runs[0]; len(runs) > maxRuns || first.At != 1 || len(first.Authors()) != 2 || first.By.UID == AnyUser || first.Range != extent.Between(0, runs[1].Range.Off) {
		t.Errorf("%d runs, beginning with %+v", len(runs), runs[:2])
	}
	if w.Runs(1) != nil {
		t.Error("the history outlasts a truncation")
	}
}

func TestWritersAreBoundedAndNeverMerged(t *testing.T) {
	var w Writers
	quiet := Author{UID: 1, Thread: 5, Session: 5}
	w.Note(WriterMirror{}, quiet, 1, true)
	for thread := range uint32(2 * maxWriters) {
		w.Note(WriterMirror{}, Author{UID: 2, Thread: 100 + thread, Session: 7 + thread%12}, Order(2+thread), false)
	}
	if all := w.Since(0); len(all) != 1+12*maxWritersOfSession || all[0] != quiet || len(w.Since(2)) != len(all)-1 {
		t.Errorf("%d writers, beginning with %v", len(all), all[0])
	}
	for session := range uint32(2 * maxWriters) {
		w.Note(WriterMirror{}, Author{UID: 3, Thread: session, Session: session}, Last, false)
	}
	if len(w.Since(0)) != maxWriters {
		t.Errorf("%d writers", len(w.Since(0)))
	}
}
