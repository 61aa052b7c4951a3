package server

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leader whose disk hangs still sends heartbeats, and cannot hand over: Raft's main loop waits for that
// disk. One with a bad link may fail to hand over. So a sick leader stops sending for the rest of its
// term, and the others hold an election as after a crash.

const (
	// A leader yields if a write has taken diskPatience, or each for so long has taken slowDisk.
	diskPatience = 3 * time.Second
	slowDisk     = 500 * time.Millisecond
	// deadDisk is the wait from which a monitor takes no more Raft streams. Each would stay open.
	deadDisk = 30 * time.Second

	// After yielding it asks for no votes for so long, or until it sees another leader.
	abstainFor = 30 * time.Second
	// No monitor may be better off. So the pause after yielding doubles, until one is followed by calm.
	firstYieldPause   = 4 * time.Second
	longestYieldPause = 5 * time.Minute
	yieldCalm         = time.Minute
)

var errYielded = errors.New("this monitor leaves the leadership to others")

// abstention is what a transport does not send.
type abstention struct {
	mu    sync.Mutex
	term  uint64 // up to which it sends no entries or heartbeats
	until time.Time
}

func (a *abstention) begin(term uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.term = term
	a.until = time.Now().Add(abstainFor)
}

func (a *abstention) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.until = time.Time{}
}

func (a *abstention) mayLead(term uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return term > a.term
}

func (a *abstention) mayStand() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Now().After(a.until)
}

// diskDelay is how long the disk takes for a write at present.
func (d *Daemon) diskDelay() time.Duration {
	wait, latency := d.disk.Times()
	return min(max(wait, latency), 24*time.Hour)
}

// watchFitness yields when the core asks for it, or the disk is too slow for a leader.
func (d *Daemon) watchFitness() {
	r := d.raft.Load()
	var pause time.Duration
	var pauseEnd time.Time
	for fitAt := time.Now(); ; {
		reason := ""
		select {
		case <-d.ctx.Done():
			return
		case reason = <-d.unfit:
		case <-time.After(slowDisk):
		}
		if delay := d.diskDelay(); delay < slowDisk {
			fitAt = time.Now()
		} else if time.Since(fitAt) >= diskPatience-slowDisk {
			reason = fmt.Sprintf("its disk takes %v for a write", delay.Round(tickEvery))
		}
		if leader := d.Leader(); leader != "" && leader != d.cfg.Name {
			d.parts.trans.abstention.end()
		}
		term := r.CurrentTerm()
		if reason == "" || time.Now().Before(pauseEnd) || r.State() != raft.Leader || !d.parts.trans.abstention.mayLead(term) {
			continue
		}
		if !d.awaitElectors(witness{term, time.Now()}) {
			continue
		}
		d.log.Warn().Str("reason", reason).Msg("leaving the leadership to another monitor")
		d.parts.trans.abstention.begin(term)
		d.resign()
		pause = min(2*pause, longestYieldPause)
		if time.Since(pauseEnd) > yieldCalm {
			pause = firstYieldPause
		}
		pauseEnd = time.Now().Add(pause)
	}
}

// awaitElectors reports whether othersCanElect holds within askTimeout. Earlier answers do not count:
// the power cut that has made the leader doubt itself may have taken a monitor too.
func (d *Daemon) awaitElectors(doubt witness) bool {
	for !d.othersCanElect(doubt) {
		if time.Since(doubt.sent) > askTimeout || !d.sleep(tickEvery) {
			return false
		}
	}
	return true
}

// othersCanElect reports whether a majority without this monitor has answered it since the doubt, and is
// not known to have slow disks too.
func (d *Daemon) othersCanElect(doubt witness) bool {
	voters, fit := 0, 0
	for _, m := range d.Quorum() {
		if !m.Voter {
			continue
		}
		voters++
		if m.Member == d.member || !d.parts.trans.majority([]QuorumMember{m}, d.member, doubt) {
			continue
		}
		if d.diskDelay() < slowDisk || d.hasQuickDisk(nameOf(m.Member)) {
			fit++
		}
	}
	return 2*fit > voters
}

func (d *Daemon) hasQuickDisk(name string) bool {
	info, _ := d.fsm.now().Mon.ByName(name) // without an address the dial fails
	standing, err := d.hello(info.Addr)
	return err == nil && time.Duration(standing.DiskWaitMs)*time.Millisecond < slowDisk/2
}
