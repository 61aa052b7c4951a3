package usage

import (
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// Limits of one window. Nothing beyond them is lost: it is counted in a coarser row.
const (
	MaxActors    = 4096
	MaxRows      = 2048 // for single directories, besides two rows of each actor
	MaxActorRows = 128  // of those, for one actor
	MaxPathBytes = 1024
	maxHostBytes = 256
)

// Names gives a Meter the names of what it counts. It asks at once, because a directory or session
// may be gone when the window ends.
type Names interface {
	Client(id uint64) (name, host string)
	Path(dir wire.Ino) string
}

// Key says whom and where to charge.
type Key struct {
	Client   uint64
	UID, PID uint32
	Job      string   // "": none
	Dir      wire.Ino // 0: unknown
	Below    bool     // somewhere at or below Dir
}

type actorKey struct {
	client uint64
	uid    uint32
	job    string
}

type rowKey struct {
	actor *actor
	dir   wire.Ino
	below bool
}

type actor struct {
	Actor
	unknown *Row
	rest    *Row     // its directories beyond the limits, under their common ancestor
	restDir wire.Ino // the latest of them, whose path need not be built again
}

// Meter fills one Window.
type Meter struct {
	names  Names
	since  int64
	window Window
	actors map[actorKey]*actor
	rows   map[rowKey]*Row

	tallies [1 << tallyBits]tally
}

// NewMeter begins a window at now.
func NewMeter(names Names, now int64) *Meter {
	return &Meter{names: names, since: now, actors: map[actorKey]*actor{}, rows: map[rowKey]*Row{}}
}

// Since returns the time at which the window began.
func (m *Meter) Since() int64 { return m.since }

// Window returns the window that ends at the given time. It shares its rows with the Meter.
func (m *Meter) Window(end int64) Window {
	for i := range m.tallies {
		m.tallies[i].flush()
	}
	m.window.Ns = end - m.since
	return m.window
}

// Add charges counts.
func (m *Meter) Add(k Key, c Counts) { m.row(k).Add(c) }

func (m *Meter) row(k Key) *Row {
	a := m.actor(k)
	if k.Dir == 0 {
		if a.unknown == nil {
			a.unknown = a.add(&Row{})
		}
		return a.unknown
	}
	key := rowKey{a, k.Dir, k.Below}
	row := m.rows[key]
	switch {
	case row != nil:
	case len(m.rows) < MaxRows && len(a.Rows) < MaxActorRows:
		row = a.add(m.newRow(k))
		m.rows[key] = row
	default:
		row = m.restOf(a, k)
	}
	return row
}

func (m *Meter) actor(k Key) *actor {
	key := actorKey{client: k.Client, uid: k.UID}
	if len(k.Job) <= wire.MaxJobBytes {
		key.job = k.Job
	}
	a := m.actors[key]
	if a == nil && len(m.actors) >= MaxActors {
		key = actorKey{}
		a = m.actors[key]
	}
	if a == nil {
		a = &actor{Actor: Actor{UID: key.uid, Job: Text(key.job)}}
		if key != (actorKey{}) {
			name, host := m.names.Client(k.Client)
			a.Client, a.Host = name, Text(host[:min(len(host), maxHostBytes)])
		}
		m.actors[key] = a
		m.window.Actors = append(m.window.Actors, &a.Actor)
	}
	if k.PID != 0 && a.Client != "" {
		a.PID = k.PID
	}
	return a
}

func (a *actor) add(row *Row) *Row {
	a.Rows = append(a.Rows, row)
	return row
}

func (m *Meter) newRow(k Key) *Row {
	path := Text(m.names.Path(k.Dir))
	if len(path) > MaxPathBytes {
		return &Row{Path: strings.Clone(Parent(path[:MaxPathBytes+1])), Below: true}
	}
	return &Row{Path: path, Ino: k.Dir, Below: k.Below}
}

// restOf widens the actor's last row until it holds k.Dir. A walk through a large tree so shows
// under the top of that tree.
func (m *Meter) restOf(a *actor, k Key) *Row {
	switch {
	case a.rest == nil:
		a.rest = a.add(m.newRow(k))
	case k.Dir != a.restDir && (a.rest.Path != "/" || !a.rest.Below):
		a.rest.Path = commonAncestor(a.rest.Path, Text(m.names.Path(k.Dir)))
		a.rest.Ino, a.rest.Below = 0, true
	}
	a.restDir, a.rest.Below = k.Dir, a.rest.Below || k.Below
	return a.rest
}
