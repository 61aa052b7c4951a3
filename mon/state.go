package mon

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

// State is all that the monitors agree on. It is a value: Apply gives the next one.
type State struct {
	OSD *clustermap.OSDMap
	FS  *clustermap.FSMap
	Mon *clustermap.MonMap

	Level   wire.Level    // the highest level of a change in the log; 0 while that is level 1
	Servers *ServerTable  // nil until a server registers
	Keys    *keyring.Ring // nil: an open cluster
	Trash   Trash
	Policy  *Policy    // nil: created by an older release, and no placement was set since
	Notes   *NoteTable // nil until an OSD sends one

	Settings *wire.Settings // nil until one is set

	Events *eventlog.Log // nil until there is one

	Rates *wire.RateLimits // nil until one is set

	leadership clustermap.Leadership // makes the next epoch of the OSDMap
	progress   *progressTable        // nil until an OSD reports some

	batch *batchResult // of the last Batch; not part of a snapshot
}

// Empty is the state before the cluster is made.
func Empty() State {
	return State{OSD: (&clustermap.OSDMap{}).Clone(), FS: (&clustermap.FSMap{}).Clone(), Mon: &clustermap.MonMap{}}
}

// Refused is the answer to a change that the maps forbid.
type Refused struct {
	Errno uint32
	Text  string
}

func (r *Refused) Error() string { return r.Text }

func refuse(errno uint32, format string, args ...any) error {
	return &Refused{Errno: errno, Text: fmt.Sprintf(format, args...)}
}

// Errnos of refusals, as Linux numbers them.
const (
	EPERM  = 1
	ENOENT = 2
	EAGAIN = 11
	EEXIST = 17
	EINVAL = 22
	ESTALE = 116
)

// Apply gives the state after c: each map it touches is one epoch newer. A refused change,
// or one that changes nothing, gives s itself.
func (s State) Apply(c Change) (State, error) {
	e := &edit{old: s}
	if err := c.apply(e); err != nil {
		return s, fmt.Errorf("%s: %w", c, err)
	}
	next := e.done()
	if !byOperator(c) {
		must.NoErr(Follows(s, next), "%s", c)
	}
	return next, nil
}

// byOperator: such a change gives up what rules M2 and M3 keep.
func byOperator(c Change) bool {
	switch c.(type) {
	case *PGGiveUp, *PGRevive:
		return true
	}
	return false
}

// edit is a state in the making: a map is copied when it is first changed.
type edit struct {
	old State
	osd *clustermap.OSDMap
	fs  *clustermap.FSMap
	mon *clustermap.MonMap

	servers *ServerTable
	keys    *keyring.Ring
	trash   *Trash
	policy  *Policy
	notes   *NoteTable
	batch   *batchResult
	events  *eventlog.Log

	settings *wire.Settings
	rates    *wire.RateLimits

	leadership *clustermap.Leadership
	progress   *progressTable

	// Within a Batch, old.OSD and osd are the same draft, and base is the map before it.
	base     *clustermap.OSDMap
	edited   bool
	manyDown *bool                      // remembers old.tooManyDown
	pgsOn    map[wire.OSDID][]wire.PGID // in base, of the OSDs that boot or go down
}

// osdMap is the OSDMap to change, one epoch on.
func (e *edit) osdMap() *clustermap.OSDMap {
	if e.osd == nil {
		e.osd = e.old.OSD.Next()
	}
	e.edited = true
	return e.osd
}

// before is the OSDMap of the previous epoch.
func (e *edit) before() *clustermap.OSDMap { return cmp.Or(e.base, e.old.OSD) }

// reconfigured reports whether a PG has a new interval in this epoch.
func (e *edit) reconfigured(pg wire.PGID) bool {
	return e.osd != nil && e.osd.PGs[pg].Interval != e.before().PGs[pg].Interval
}

// tooManyDown may be called once the edit changes no more OSDs.
func (e *edit) tooManyDown() bool {
	if e.manyDown == nil {
		before := e.old
		before.OSD = e.before()
		e.manyDown = new(e.old.tooManyDown() || e.base != nil && before.tooManyDown())
	}
	return *e.manyDown
}

// fsMap is the FSMap to change, one epoch on.
func (e *edit) fsMap() *clustermap.FSMap {
	if e.fs == nil {
		e.fs = e.old.FS.Clone()
		e.fs.Epoch++
	}
	return e.fs
}

func (e *edit) done() State {
	n := e.old
	if e.leadership != nil {
		n.leadership = *e.leadership
	}
	if e.osd != nil {
		e.osd.SetMaker(n.leadership)
		n.OSD = withoutUnsafe(e.old.OSD, e.osd.Seal(), e.old.finalized())
	}
	if e.progress != nil {
		n.progress = e.progress
	}
	if e.servers != nil {
		n.Servers = e.servers
	}
	if e.fs != nil {
		n.FS = e.fs
	}
	if e.mon != nil {
		n.Mon = e.mon
	}
	if e.trash != nil {
		n.Trash = *e.trash
	}
	if e.batch != nil {
		n.batch = e.batch
	}
	if e.policy != nil {
		n.Policy = e.policy
	}
	if e.notes != nil {
		n.Notes = e.notes
	}
	if e.settings != nil {
		n.Settings = e.settings
	}
	if e.rates != nil {
		n.Rates = e.rates
	}
	if e.events != nil {
		n.Events = e.events
	}
	if e.keys != nil {
		n.Keys = e.keys
	}
	return n
}

// Follows checks that next can be what one change made of s: invariant I7 for every PG, the
// shape of every changed configuration, epochs that only rise. It is run on every change,
// and tests run it on states that wrong code made.
func Follows(s, next State) error {
	if next.OSD == s.OSD && next.FS == s.FS {
		return nil
	}
	if next.OSD.Epoch < s.OSD.Epoch || next.FS.Epoch < s.FS.Epoch || next.OSD.FenceFloor < s.OSD.FenceFloor {
		return errors.New("an epoch went back")
	}
	if next.OSD == s.OSD {
		return nil
	}
	changes := next.OSD.ChangesSince(s.OSD)
	for _, pg := range changes.PGs {
		a, old := s.OSD.PGs[pg]
		b := next.OSD.PGs[pg]
		if !old || a.Equal(b) || next.OSD.PoolGone(pg.Pool) {
			continue
		}
		if b.Interval != a.Interval+1 {
			return fmt.Errorf("pg %v: interval %d follows %d", pg, b.Interval, a.Interval)
		}
		if err := b.Check(); err != nil {
			return fmt.Errorf("pg %v: %w", pg, err)
		}
		if p, ok := b.PrimaryMember(); ok && !a.Has(p) {
			return fmt.Errorf("pg %v: primary osd.%d of interval %d was not in sync in %d", pg, p.ID, b.Interval, a.Interval)
		}
		if !slices.ContainsFunc(b.InSync, a.Has) {
			return fmt.Errorf("pg %v: nobody of interval %d is left in %d", pg, a.Interval, b.Interval)
		}
		for _, mb := range b.InSync {
			if !a.Has(mb) && !a.HasLearner(mb) {
				return fmt.Errorf("pg %v: osd.%d joined interval %d and was no learner", pg, mb.ID, b.Interval)
			}
		}
	}
	for _, pg := range changes.PGs {
		if _, old := s.OSD.PGs[pg]; old || next.OSD.PoolGone(pg.Pool) {
			continue
		}
		if err := afterSplit(s, next, pg); err != nil {
			return err
		}
	}
	for _, i := range changes.Blocked {
		if in := s.OSD.Blocklist[i]; !next.OSD.IsBlocklisted(i) && !in.Clean && in.Since > next.OSD.FenceFloor {
			return fmt.Errorf("blocklist entry of %v, which did not end cleanly, is gone", i)
		}
	}
	return nil
}

// stateRecord is a snapshot.
type stateRecord struct {
	_msgpack struct{} `msgpack:",as_array"`
	OSD      []byte
	FS       []byte
	Mon      []byte
	Level    wire.Level `wire:"optional"`

	Servers *ServerTable    `wire:"optional"`
	Keys    *keyring.Record `wire:"optional"`
	Trash   Trash           `wire:"optional"`
	Policy  *Policy         `wire:"optional,3"`

	Notes *NoteTable `wire:"optional,3"`

	Settings *wire.Settings `wire:"optional,3"`

	Events *eventlog.Log `wire:"optional,3"`

	Rates *wire.RateLimits `wire:"optional,3"`

	Leadership clustermap.Leadership `wire:"optional,7"`
	Progress   *progressTable        `wire:"optional,7"`
}

// Encode gives the bytes of a snapshot.
func (s State) Encode() []byte {
	b, err := wire.Append(nil, &stateRecord{OSD: s.OSD.Encode(), FS: s.FS.Encode(), Mon: s.Mon.Encode(), Level: s.Level, Servers: s.Servers, Keys: s.Keys.Record(), Trash: s.Trash, Policy: s.Policy, Notes: s.Notes, Settings: s.Settings, Events: s.Events, Rates: s.Rates, Leadership: s.leadership, Progress: s.progress})
	must.NoErr(err, "encode monitor state")
	return b
}

// DecodeState reads what Encode wrote.
func DecodeState(b []byte) (s State, err error) {
	var rec stateRecord
	if err := wire.Unmarshal(b, &rec); err != nil {
		return State{}, fmt.Errorf("monitor snapshot: %w", err)
	}
	s.Level, s.Settings, s.Rates = rec.Level, rec.Settings, rec.Rates
	s.leadership = rec.Leadership
	s.progress = rec.Progress
	s.Keys, s.Trash, s.Policy, s.Notes = rec.Keys.Ring(), rec.Trash, rec.Policy, rec.Notes
	if s.OSD, err = clustermap.DecodeOSDMap(rec.OSD); err != nil {
		return State{}, fmt.Errorf("monitor snapshot: %w", err)
	}
	s.Servers, s.Events = rec.Servers, rec.Events
	if s.FS, err = clustermap.DecodeFSMap(rec.FS); err != nil {
		return State{}, fmt.Errorf("monitor snapshot: %w", err)
	}
	if s.Mon, err = clustermap.DecodeMonMap(rec.Mon); err != nil {
		return State{}, fmt.Errorf("monitor snapshot: %w", err)
	}
	return s, nil
}
