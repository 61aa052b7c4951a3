package lockcert

import "time"

const (
	awayData  = "former holder"
	rivalData = "written by the next holder"
	// warmUpLocks are enough for a file system to let a host grant a file's locks by itself.
	warmUpLocks = 20
)

// outageChecks returns the checks of one outage. Those that count say that a lock never has two holders.
// A file system may choose to keep a silent host's locks, to fence only the locked file, or to need a new
// mount, so the others are reported apart.
func outageChecks(group string, failover bool) (all []Check) {
	add := func(name string, scene func(*awayScene), apart, promise string) {
		all = append(all, Check{Name: group + "/" + name, Promise: promise, Apart: apart, disturb: failover, away: scene})
	}
	for _, k := range kinds {
		add(k.name+"-exclusion", k.awayExclusion, "", "a host that is or was cut off grants no lock that another host holds")
		add(k.name+"-fencing", k.fencing, "", "a process that has lost its lock cannot write or truncate the next holder's file")
		add(k.name+"-release", k.release, "always", "the lock of a host that is cut off becomes free")
	}
	posix := kinds[1]
	add("late-writes", posix.lateWrites, "", "writes from before and during the outage do not overwrite the next holder's")
	add("other-files", posix.otherFiles, "always", "a process that has lost its lock cannot change other files, such as a journal")
	add("return", posix.returns, "always", "after the outage other processes go on, and so does the holder once it has closed the file")
	return all
}

func (k kind) release(s *awayScene) {
	s.away.ok(k.exclusive())
	s.cut()
	p := s.contend(k)
	if !p.c.succeeded() {
		s.failf("the lock was not free within %v", s.outage.cfg.OutageLimit)
	}
	s.freedAfter = s.sinceCut(p.forget().Ret)
}

func (k kind) fencing(s *awayScene) {
	s.away.ok(k.exclusive())
	s.away.ok(pwrite(0, 0, awayData))
	s.away.ok(fsync(0))
	s.cut()
	s.takeOver(k)
	s.heal()
	for range 2 { // a loss may be reported to one call only
		for _, change := range []Step{pwrite(0, 0, awayData), {Op: "ftruncate", Len: 7}} {
			s.attempt(change, fsync(0))
			s.intact("f")
		}
	}
	s.attempt(closes(0))
	s.intact("f")
}

// lateWrites uses a second locked file, which the rival opens only when the first lock is free. A host may
// buffer nothing of a file that another has open, and an earlier open could hasten its eviction.
func (k kind) lateWrites(s *awayScene) {
	const g = 1
	lock := k.on(g, "W", 0, 0)
	s.away.ok(k.exclusive())
	s.createDurably(g, "g")
	s.away.ok(lock)
	s.away.ok(pwrite(g, 0, "before"))
	s.cut()
	during := s.start(s.away, pwrite(g, 8, "during"))
	s.takeOver(k)
	s.rival.ok(rdwr(g, "g"))
	s.rival.ok(wait(lock))
	s.rewrite(g)
	s.heal()
	s.finish(during)
	s.attempt(fsync(g), closes(g))
	s.intact("g")
}

func (k kind) otherFiles(s *awayScene) {
	const journal = 1
	s.away.ok(k.exclusive())
	s.away.ok(create("draft", awayData))
	s.createDurably(journal, "journal")
	s.cut()
	s.takeOver(k)
	s.rival.ok(rdwr(journal, "journal"))
	s.rewrite(journal)
	s.heal()
	for _, change := range []Step{pwrite(journal, 0, awayData), put("journal", awayData), rename("draft", "journal"), unlink("journal")} {
		s.attempt(change, fsync(journal), fsync(dirHandle))
		s.intact("journal")
	}
}

func (k kind) returns(s *awayScene) {
	bystander := s.W(bystanderWorker)
	s.away.ok(k.exclusive())
	s.cut()
	s.takeOver(k)
	s.rival.ok(k.unlock())
	s.heal()
	bystander.ok(create("other", awayData))
	s.away.do(closes(0)) // it may report the loss
	s.away.open("f")
	s.away.ok(k.exclusive())
	s.away.says(rivalData, pread(0, 0, 100))
	s.away.ok(pwrite(0, 0, awayData))
	s.away.ok(fsync(0))
}

// awayExclusion has the host take and drop a lock all through the outage. A call that began before the
// rival's grant proves nothing: its answer may have been on the way at the cut.
func (k kind) awayExclusion(s *awayScene) {
	r := &relocker{w: s.away, kind: k}
	for range warmUpLocks {
		s.away.ok(k.exclusive())
		s.away.ok(k.unlock())
	}
	s.trace = append(s.trace[:0], s.trace[len(s.trace)-2:]...)
	s.meanwhile = r.step
	s.cut()
	p := s.contend(k)
	s.meanwhile = func() {
		r.step()
		if p.c.succeeded() && r.granted.Call > p.c.snapshot()[0].Ret {
			r.granted.mark = "must wait or fail"
			s.trace = append(s.trace, r.granted)
			s.failf("%s got the lock %.1f s after the cut, while %s held it", s.away, s.sinceCut(r.granted.Ret).Seconds(), s.rival)
		}
	}
	s.awaitTry(r, p, max(s.grace, time.Second)) // a correct host waits for the network
	s.heal()
	s.awaitTry(r, p, s.patience)
	if !p.c.succeeded() {
		s.skipf("the lock was not free during or after the outage, so it had no next holder")
	}
}

// awaitTry gives r the time for a new lock call beside the rival's lock.
func (s *awayScene) awaitTry(r *relocker, rival *pending, limit time.Duration) {
	end := time.Now().Add(limit)
	s.until(func() bool { return waitFor(0, rival.c) || time.Now().After(end) })
	from := now()
	s.until(func() bool { return r.tried.Call > from || time.Now().After(end) })
}

// relocker takes and drops a lock in turn, whatever the answers are.
type relocker struct {
	w    *W
	kind kind
	call *call

	tried, granted Event // the latest lock call that has returned, and that has succeeded
}

// step begins the next call if the last has returned.
func (r *relocker) step() {
	next := r.kind.exclusive()
	if r.call != nil {
		if !waitFor(0, r.call) {
			return
		}
		r.w.t.ops++
		if e := r.call.snapshot()[0]; e.Lock.Type == next.Lock.Type {
			next = r.kind.unlock()
			r.tried = e
			if e.ok() {
				r.granted = e
			}
		}
	}
	r.call = r.w.begin(next)
}
