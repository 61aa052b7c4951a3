package server

import (
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// fsm holds the state on which raft's log has been applied.
type fsm struct {
	changed func()                 // tells the pusher
	fatal   func(error)            // a record this program cannot read
	raised  func(wire.Level) error // Config.RequireLevel

	mu      sync.Mutex
	state   mon.State
	history clustermap.History // a subscriber from further back gets the whole map
	lineage lineage
	broken  error

	settingsChanged chan struct{} // closed and replaced when state.Settings changes
}

// applied is what Apply answers the proposer: the state right after the change.
type applied struct {
	state mon.State
	err   error
}

func newFSM() *fsm { return &fsm{state: mon.Empty(), settingsChanged: make(chan struct{})} }

// Apply implements raft.FSM.
func (f *fsm) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.broken != nil {
		return applied{f.state, f.broken}
	}
	c, err := mon.DecodeChange(l.Data)
	if err != nil {
		// To skip it would be to disagree with the other monitors for ever.
		f.broken = fmt.Errorf("raft log entry %d: %w; run a newer capstan on this directory", l.Index, err)
		f.fatal(f.broken)
		return applied{f.state, f.broken}
	}
	old := f.state
	f.lineage = f.lineage.afterChange(l)
	f.mu.Unlock() // only raft's goroutine changes the state, and the leader's steps must not wait
	next, err := old.Apply(c)
	next = next.Logged(old, c, eventlog.TimeOf(l.AppendedAt)) // the leader's clock, so all monitors agree
	f.mu.Lock()
	if level := mon.LevelOf(c); !next.Requires(level) {
		next.Level = level // also when c was refused: it stays in the log
	}
	if next == f.state {
		return applied{f.state, err}
	}
	f.take(next)
	return applied{next, err}
}

// StoreConfiguration implements raft.ConfigurationStore.
func (f *fsm) StoreConfiguration(index uint64, c raft.Configuration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.broken == nil {
		f.lineage = f.lineage.afterConfiguration(index, c)
	}
}

func (f *fsm) appliedLineage() lineage {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lineage
}

func (f *fsm) take(s mon.State) {
	if s.Level > f.state.Level && f.raised != nil {
		if err := f.raised(s.Level); err != nil {
			f.fatal(err)
		}
	}
	if s.OSD != f.state.OSD {
		f.history.Add(s.OSD.ChangesSince(f.state.OSD))
	}
	if s.Settings != f.state.Settings {
		close(f.settingsChanged)
		f.settingsChanged = make(chan struct{})
	}
	f.state = s
	f.changed()
}

// now is the newest state.
func (f *fsm) now() mon.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// changes returns what changed in the OSDMap between two epochs, if they are recent.
func (f *fsm) changes(from, to wire.Epoch) (clustermap.Changes, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.history.Between(from, to)
}

// Snapshot implements raft.FSM: the state is a value, so taking one is free.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.broken != nil {
		return nil, f.broken
	}
	return snapshot{f.state, f.lineage}, nil
}

type snapshot struct {
	state   mon.State
	lineage lineage
}

// snapshotRecord is a snapshot of a state that requires level 7. Older releases read only a bare state.
type snapshotRecord struct {
	_msgpack struct{} `msgpack:",as_array"`
	State    []byte
	Lineage  lineage
}

// snapshotVersion is the first byte of a snapshotRecord. That of a bare state is 1.
const snapshotVersion = 2

// WireVersion tells the record from a bare state.
func (*snapshotRecord) WireVersion() byte { return snapshotVersion }

func (s snapshot) encode() []byte {
	if !s.state.Requires(wire.Level7) {
		return s.state.Encode()
	}
	return encodeRecord(&snapshotRecord{State: s.state.Encode(), Lineage: s.lineage})
}

func decodeSnapshot(b []byte) (snapshot, error) {
	record := snapshotRecord{State: b}
	if len(b) > 0 && b[0] == snapshotVersion {
		record.State = nil
		if err := wire.Unmarshal(b, &record); err != nil {
			return snapshot{}, fmt.Errorf("monitor snapshot: %w", err)
		}
	}
	state, err := mon.DecodeState(record.State)
	return snapshot{state, record.Lineage}, err
}

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(s.encode()); err != nil {
		sink.Cancel()
		return fmt.Errorf("write monitor snapshot: %w", err)
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s snapshot) Release() {}

// Restore implements raft.FSM.
func (f *fsm) Restore(r io.ReadCloser) error {
	defer r.Close()
	b, err := io.ReadAll(r)
	if err != nil {
		return fmt.Errorf("read monitor snapshot: %w", err)
	}
	s, err := decodeSnapshot(b)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lineage = s.lineage
	f.take(s.state)
	return nil
}
