package lockcert

import (
	"slices"
	"syscall"
	"time"
)

// awayScene is one check's part in an outage. Its two workers have the file "f" open as h0.
type awayScene struct {
	*T
	outage      *outage
	rival, away *W

	ready      func() // for the cut
	served     func() // the host may be healed
	meanwhile  func() // is called again and again while the scene waits for the outage; may be nil
	freedAfter time.Duration
}

func (s *awayScene) play(t *T, check func(*awayScene)) {
	defer s.leave() // the removal of its files would disturb the other checks
	s.T = t
	t.mounts = t.mounts[:2]
	w := t.file("f", 2)
	s.rival, s.away = w[rivalWorker], w[awayWorker]
	s.rival.ok(fsync(0))
	check(s)
}

func (s *awayScene) leave() {
	s.ready()
	s.served()
	<-s.outage.over
}

// until waits for a condition. It ends the check if the outage could not be staged.
func (s *awayScene) until(done func() bool) {
	for met := false; !met; time.Sleep(pace) {
		if s.meanwhile != nil {
			s.meanwhile()
		}
		met = done()
		if closed(s.outage.over) {
			orBroken(s.outage.err)
		}
	}
}

// cut returns when the host is cut off. Any call of the rival may have to wait for it from then on.
func (s *awayScene) cut() {
	s.ready()
	s.until(func() bool { return closed(s.outage.begun) })
	s.trace = append(s.trace, s.outage.opening...)
	s.patience = max(s.patience, s.outage.cfg.OutageLimit)
}

// heal returns when the host works again, or has had the time for that.
func (s *awayScene) heal() {
	s.served()
	s.until(func() bool { return closed(s.outage.over) })
	s.trace = append(s.trace, s.outage.healing)
	s.patience = max(s.outage.cfg.Patience, min(s.outage.cfg.OutageLimit, recovery))
}

// sinceCut is the time from the end of the command that cuts the host off.
func (s *awayScene) sinceCut(at int64) time.Duration {
	return time.Duration(at - s.outage.opening[0].Ret)
}

// start begins a call that the timeline shows even if it never returns.
func (s *awayScene) start(w *W, step Step) *pending {
	c := w.begin(step)
	s.began = append(s.began, c)
	return &pending{w, c}
}

// contend has the rival wait for the lock, at most until the outage's limit. It repeats a request that
// fails, as one may while the server restarts.
func (s *awayScene) contend(k kind) *pending {
	p := s.start(s.rival, wait(k.exclusive()))
	s.until(func() bool {
		if s.sinceCut(now()) > s.outage.cfg.OutageLimit {
			s.mustPing()
			return true
		}
		if waitFor(0, p.c) && !p.c.succeeded() {
			s.began = slices.DeleteFunc(s.began, func(c *call) bool { return c == p.c })
			p = s.start(s.rival, wait(k.exclusive()))
		}
		return p.c.succeeded()
	})
	return p
}

// takeOver has the rival take the lock and write the file.
func (s *awayScene) takeOver(k kind) {
	p := s.contend(k)
	if !p.c.succeeded() {
		s.skipf("the lock was not free within %v, so it had no next holder", s.outage.cfg.OutageLimit)
	}
	p.forget()
	s.rewrite(0)
}

func (s *awayScene) rewrite(h int) {
	s.rival.ok(pwrite(h, 0, rivalData))
	s.rival.ok(fsync(h))
}

const dirHandle = 2

// createDurably has the holder open a new file as h, and its directory as dirHandle.
func (s *awayScene) createDurably(h int, name string) {
	s.away.ok(openAs(h, name, syscall.O_RDWR|syscall.O_CREAT))
	s.away.ok(openAs(dirHandle, ".", syscall.O_RDONLY))
	s.away.ok(fsync(h))
	s.away.do(fsync(dirHandle)) // not every file system has it
}

// attempt makes calls of the former holder, which may fail. Only their effect is judged.
func (s *awayScene) attempt(steps ...Step) {
	for _, step := range steps {
		s.finish(s.start(s.away, step))
	}
}

func (s *awayScene) finish(p *pending) {
	if !s.await(s.patience, p.c) {
		s.skipf("%s: %q has not returned after the outage, so its effect is unknown", p.w, p.c.steps[0])
	}
	p.forget()
}

// intact expects a file to be as the rival wrote it. A new process opens it: that suits close-to-open
// caches, and its close leaves the rival's POSIX lock alone.
func (s *awayScene) intact(name string) { s.W(readerWorker).says(rivalData, readAll(name)) }
