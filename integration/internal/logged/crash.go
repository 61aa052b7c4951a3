package logged

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/integration/internal/logged/model"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// crash kills the mount process while scribblers run, and the rank with it if withRank is set.
func crash(t *trial, withRank bool) {
	const steps = 12
	scribblers := t.startScribblers()
	victims := []int{t.onlyPID(t.guest.Host, site.MountProcess)}
	if withRank {
		_, holder := t.Cluster.Roles()
		t.note("with the MDS on %s", holder.Name)
		victims = slices.Insert(victims, 0, t.onlyPID(holder.Host, site.MDSProcess))
	}
	t.each(scribblers, func(s *scribbler) { s.work(steps, true) })
	t.each(scribblers, func(s *scribbler) { s.work(steps, false) })
	t.wantNoFailure()

	// A program's own goroutine kills, so the latest changes are still on their way.
	killer, killAfter, syncs := pick(t.Rand, scribblers...), 1+t.Rand.IntN(steps/2), t.oneIn(3)
	t.note("syncing meanwhile %t", syncs)
	var killErr error
	t.each(scribblers, func(s *scribbler) {
		s.work(killAfter, syncs)
		if s == killer {
			killErr = killAll(victims)
		}
		s.work(steps-killAfter, syncs)
	})
	t.must(killErr)

	switch {
	case t.guest.Restarts():
		t.returned = withRank // "the successor goes on as an evicted mount" (corner-cases.md)
		t.distract(scribblers)
	case withRank:
		t.reporter = model.NewRank
	default:
		t.reporter = model.Rank
	}
	t.each(scribblers, (*scribbler).finish)
	if t.guest.Restarts() && !withRank {
		if lost := t.guest.Losses(); len(lost) > 0 {
			t.must(fmt.Errorf("a crash of the process alone has cost %+v", lost))
		}
	}
}

// startScribblers starts one for each style of sync, as different users. One of them is root.
func (t *trial) startScribblers() (scribblers []*scribbler) {
	const originals = 6
	root := t.Rand.IntN(len(syncStyles))
	for i, style := range syncStyles {
		who := site.Identity{User: firstUser + i}
		if i == root {
			who.User = 0
		}
		scribblers = append(scribblers, t.startScribbler(style, who))
	}
	t.each(scribblers, func(s *scribbler) { s.originals = s.putOriginals(s.rng, originals) })
	return scribblers
}

// each lets all scribblers do something at once, and waits for them.
func (t *trial) each(scribblers []*scribbler, do func(*scribbler)) {
	for _, s := range scribblers {
		t.running.Go(func() { do(s) })
	}
	t.wait()
}

func (t *trial) onlyPID(h site.Host, process string) int {
	pids := h.PIDs(process)
	if len(pids) != 1 {
		t.must(fmt.Errorf("%s has %d processes %q, want one", h.Name, len(pids), process))
	}
	return pids[0]
}

func killAll(pids []int) (err error) {
	for _, pid := range pids {
		err = errors.Join(err, syscall.Kill(pid, syscall.SIGKILL))
	}
	return err
}

// distract does some of the things that could make a mount forget a loss before a program asks.
func (t *trial) distract(scribblers []*scribbler) {
	if t.oneIn(2) {
		t.note("the files are read")
		t.each(scribblers, (*scribbler).readAll)
	}
	if t.oneIn(2) {
		t.note("another host uses the directories") // so their files leave the guest's cache
		t.other.Must(fmt.Sprintf("for d in mnt/%s/*/; do touch $d/visitor{1..20} && rm $d/visitor* && sync $d || exit; done", t.dir))
	}
	if t.oneIn(3) {
		t.note("a takeover")
		t.must(t.guest.TakeOver())
	}
}
