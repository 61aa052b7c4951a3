package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/internal/shell/access"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// eventPause is the least time between two commits of queued events, unless somebody reads the log.
const eventPause = time.Second

// eventQueue holds the leader's own events until they are committed. The events of other changes need
// no commit: see mon.State.Logged. Its lock is taken last.
type eventQueue struct {
	added chan struct{}

	committing sync.Mutex // keeps the order, and makes a reader wait for the commit under way

	mu      sync.Mutex
	pending *eventlog.Log // which bounds them
}

func (q *eventQueue) add(e eventlog.Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = q.pending.Add(e)
	poke(q.added)
}

func (q *eventQueue) take() []eventlog.Event {
	q.mu.Lock()
	defer q.mu.Unlock()
	events := q.pending.Find(eventlog.Query{}).Events
	q.pending = nil
	return events
}

// logEvent queues an event, if this monitor leads. It may be called with d.mu held.
func (d *Daemon) logEvent(at time.Time, kind eventlog.Kind, severity eventlog.Severity, subject, text string) {
	if r := d.raft.Load(); r != nil && r.State() == raft.Leader && d.fsm.now().KeepsEvents() {
		d.events.add(eventlog.Event{At: eventlog.TimeOf(at), Kind: kind, Severity: severity, Subject: subject, Text: text})
	}
}

// logCommand gets every command that the guard audits, so a new command needs no code here.
func (d *Daemon) logCommand(c access.Command) {
	if strings.HasSuffix(c.Line, " ls") { // such as the list of keys, which is audited too
		return
	}
	if (strings.HasPrefix(c.Line, snapshotEvents) || strings.HasPrefix(c.Line, clientEvents)) && c.Result == "ok" {
		return
	}
	subject, severity := "key "+c.Key, eventlog.Info
	if c.Key == "" {
		subject = "no key"
	}
	if c.Result != "ok" {
		severity = eventlog.Warn
	}
	d.logEvent(c.Began, eventlog.Command, severity, subject, fmt.Sprintf("%.200s (from %s): %s", c.Line, c.From, c.Result))
}

// commitEvents commits what is queued. After an error it is unknown whether the next leader has it.
func (d *Daemon) commitEvents() error {
	d.events.committing.Lock()
	defer d.events.committing.Unlock()
	events := d.events.take()
	if len(events) == 0 {
		return nil
	}
	err := d.commit(&mon.LogEvents{Events: events})
	if err != nil {
		d.log.Warn().Err(err).Int("events", len(events)).Msg("events may be missing from the event log")
	}
	return err
}

// finishEvents commits the last events of a monitor that stops. It may have lost its quorum.
func (d *Daemon) finishEvents() {
	done := make(chan struct{})
	d.loop(func() {
		defer close(done)
		_ = d.commitEvents() // it has logged the error
	})
	select {
	case <-done:
	case <-time.After(tickEvery):
	}
}

func (d *Daemon) eventWriter() {
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-d.events.added:
			_ = d.commitEvents() // it has logged the error
			d.sleep(eventPause)
		}
	}
}

// watchFollowers logs when the leader loses and regains another monitor.
func (d *Daemon) watchFollowers() {
	r, seen := d.raft.Load(), make(chan raft.Observation, 64)
	observer := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation, raft.RaftState:
			return true
		}
		return false
	})
	r.RegisterObserver(observer)
	defer r.DeregisterObserver(observer)
	down := map[raft.ServerID]bool{}
	for {
		select {
		case <-d.ctx.Done():
			return
		case o := <-seen:
			switch o := o.Data.(type) {
			case raft.RaftState:
				clear(down)
			case raft.FailedHeartbeatObservation:
				if !down[o.PeerID] {
					d.logEvent(time.Now(), eventlog.Mon, eventlog.Warn, "mon."+nameOf(string(o.PeerID)), "down: it does not answer the leader, mon."+d.cfg.Name)
				}
				down[o.PeerID] = true
			case raft.ResumedHeartbeatObservation:
				delete(down, o.PeerID)
				d.logEvent(time.Now(), eventlog.Mon, eventlog.Info, "mon."+nameOf(string(o.PeerID)), "up: it answers the leader again")
			}
		}
	}
}

// LogWarnings records which of a source's health warnings are new, and which have ended. It does
// nothing unless this monitor leads and keeps an event log.
func (d *Daemon) LogWarnings(source eventlog.Source, current []eventlog.Warning) error {
	if !d.Leading() || !d.fsm.now().KeepsEvents() {
		return nil
	}
	raised, cleared := d.fsm.now().Events.Compare(source, current)
	if len(raised)+len(cleared) == 0 {
		return nil
	}
	return d.commit(&mon.LogEvents{At: eventlog.TimeOf(time.Now()), Raised: raised, Cleared: cleared})
}

// By these commands ranks add events.
const (
	snapshotEvents = "snapshot-events" // takes texts
	clientEvents   = "client-events"   // takes pairs of a mount and a text
)

// eventsCommand takes them, and the command "events", whose argument is an eventlog.Query; with mu held.
func (d *Daemon) eventsCommand(c *msgr.Conn, f *msgr.Frame) bool {
	m, ok := f.Msg.(*wire.MonCommand)
	var words []string
	if !ok || json.Unmarshal(m.Args, &words) != nil || len(words) < 2 {
		return false
	}
	if words[0] == snapshotEvents {
		for _, text := range words[1:] {
			d.logEvent(time.Now(), eventlog.MDS, eventlog.Warn, "snapshots", text)
		}
		_ = c.Send(f.Tid, &wire.MonCommandReply{}) // a lost reply repeats the events at worst
		return true
	}
	if words[0] == clientEvents {
		for pairs := words[1:]; len(pairs) >= 2; pairs = pairs[2:] {
			d.logEvent(time.Now(), eventlog.Client, eventlog.Warn, pairs[0], pairs[1])
		}
		_ = c.Send(f.Tid, &wire.MonCommandReply{}) // likewise
		return true
	}
	if len(words) != 2 || words[0] != "events" {
		return false
	}
	tid := f.Tid
	d.loop(func() { _ = c.SendNow(tid, d.answerEvents(words[1])) }) // a caller whose connection broke asks again
	return true
}

func (d *Daemon) answerEvents(query string) wire.Message {
	if !d.fsm.now().KeepsEvents() {
		return &wire.MonCommandReply{Errno: mon.EOPNOTSUPP, Text: "the monitors keep events after `capstan mon finalize`, which ends an upgrade"}
	}
	if d.commitEvents() != nil {
		return &wire.MonNotLeader{}
	}
	var q eventlog.Query
	queryErr := json.Unmarshal([]byte(query), &q)
	answer, err := json.Marshal(d.fsm.now().Events.Find(q))
	if err = errors.Join(queryErr, err); err != nil {
		return &wire.MonCommandReply{Errno: mon.EINVAL, Text: "events: " + err.Error()}
	}
	return &wire.MonCommandReply{JSON: answer}
}
