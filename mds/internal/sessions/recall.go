package sessions

import "cmp"

const (
	// RecallStep is the most caps that one RECALL asks for.
	RecallStep = 10_000

	// A client that has released less than half of what it was asked for:
	recallWaitNs  = int64(250e6) // is passed over for others after this,
	recallAgainNs = int64(5e9)   // is asked again after at most this,
	recallWarnNs  = int64(60e9)  // and is reported after this.

	halfLifeNs   = int64(1e9) // of the two limits on recalled caps
	sessionLimit = 32_768
	rankLimit    = 65_536
)

// Recall is what one session was asked to release.
type Recall struct {
	asked, owed int // by the last RECALL
	at          int64
	slowSince   int64 // 0: it releases at least half
	recent      decay
}

// Released counts a released cap.
func (s *Recall) Released() { s.owed = max(0, s.owed-1) }

// Recaller throttles the RECALL messages of a rank (4.8).
type Recaller struct{ recent decay }

// Verdict says what to do about one session.
type Verdict struct {
	Expected int  // caps that it should release soon
	Send     bool // ask it for them
	Warn     bool // it has ignored recalls for long
}

// Ask decides whether to recall up to n caps of a session.
func (r *Recaller) Ask(s *Recall, n int, now int64) Verdict {
	if s.owed <= s.asked/2 {
		s.slowSince = 0
	} else if s.slowSince = cmp.Or(s.slowSince, now); now-s.at < recallWaitNs {
		return Verdict{Expected: s.owed}
	} else if now-s.at < min((now-s.slowSince)/2, recallAgainNs) { // the pause doubles
		return Verdict{}
	}
	n = min(n, RecallStep, int(sessionLimit-s.recent.read(now)), int(rankLimit-r.recent.read(now)))
	if n <= 0 {
		return Verdict{}
	}
	warn := s.slowSince != 0 && now-s.slowSince >= recallWarnNs
	if warn {
		s.slowSince = now
	}
	s.asked, s.owed, s.at = n, n, now
	s.recent.add(now, int64(n))
	r.recent.add(now, int64(n))
	return Verdict{Expected: n, Send: true, Warn: warn}
}

// decay is a counter that halves every halfLifeNs.
type decay struct{ n, at int64 }

func (d *decay) add(now, n int64) { d.n, d.at = d.read(now)+n, now }

func (d *decay) read(now int64) int64 {
	age := now - d.at
	halves := age / halfLifeNs
	if halves > 40 {
		return 0
	}
	n := d.n >> halves
	return n - n*(age%halfLifeNs)/(2*halfLifeNs) // linear between two halvings
}
