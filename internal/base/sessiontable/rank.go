package sessiontable

// Read a row aloud: "a stale session's messages are handled and answered, but it gains no caps. Its
// host may cache what the rank has recorded, and it keeps its write caps and locks." In the column
// caches, "=" keeps the value of the previous state. The rank does the last column on entry.
const rankStates = `
state         shown      hears  serves  grants  caches    writes  reclaims  entry
opening       opening    yes    yes     yes     recorded  yes     -         -
open          open       yes    yes     yes     recorded  yes     -         -
stale         stale      yes    yes     -       recorded  yes     -         -
silent        stale      yes    yes     -       nothing   yes     -         -
missing       stale      yes    yes     -       nothing   yes     -         -
reconnecting  reconnect  yes    -       -       anything  yes     -         -
marked        reconnect  yes    -       -       nothing   yes     -         -
declared      reconnect  yes    -       -       recorded  yes     -         -
doubted       reconnect  yes    -       -       anything  yes     -         -
evicting      evicting   -      -       -       =         yes     -         blocklist
blocklisted   evicting   -      -       -       =         yes     -         -
releasing     evicting   -      -       -       =         yes     yes       record
fenced        dead       -      -       -       =         -       yes       release
voided        dead       -      -       -       nothing   -       yes       void
expired       dead       -      -       -       nothing   -       yes       drop
absent        dead       -      -       -       nothing   -       yes       forget
closing       closing    -      -       -       nothing   -       -         close
closed        dead       -      -       -       nothing   -       -         -
`

const rankMoves = `
from                                       on           to
opening                                    durable      open
open                                       V            stale
stale                                      V+K          silent
silent                                     grace        missing
missing                                    excuse       silent
open,stale,silent,missing                  renewal      open
reconnecting                               mark         marked
reconnecting,marked                        declaration  declared
declared                                   disconnect   reconnecting
reconnecting,marked,declared               rejoin       open
reconnecting,marked,declared,open,stale    conflict     doubted
missing                                    wanted       evicting
silent,missing                             20V          evicting
opening,open,stale,silent,missing          eviction     evicting
reconnecting,marked,declared,doubted       eviction     evicting
evicting                                   fence        blocklisted
blocklisted                                term         releasing
releasing                                  durable      fenced
fenced                                     return       voided
fenced,voided                              V+K          expired
fenced,voided,expired                      emptied      absent
opening,open,stale,silent,missing          close        closing
reconnecting,marked,declared               close        closing
closing                                    durable      closed
`

// RankState is a row of the rank's table.
type RankState uint8

// The states of a session on its rank.
const (
	Opening RankState = iota
	Open
	Stale
	Silent
	Missing
	Reconnecting
	Marked
	Declared
	Doubted
	Evicting
	Blocklisted
	Releasing
	Fenced
	Voided
	Expired
	Absent
	Closing
	Closed
)

var rankStateNames = []string{"opening", "open", "stale", "silent", "missing", "reconnecting", "marked", "declared",
	"doubted", "evicting", "blocklisted", "releasing", "fenced", "voided", "expired", "absent", "closing", "closed"}

func (s RankState) String() string { return rankStateNames[s] }

// RankEvent is what moves a session on its rank.
type RankEvent uint8

// The events. Those from OnValidity to OnTerm are timers.
const (
	NoEvent RankEvent = iota
	OnValidity
	OnSilence
	OnGrace
	OnAutoclose
	OnTerm
	OnExcuse
	OnWanted
	OnDurable
	OnRenewal
	OnMark
	OnDeclaration
	OnDisconnect
	OnRejoin
	OnConflict
	OnEviction
	OnFence
	OnReturn
	OnEmptied
	OnClose
)

var rankEventNames = []string{"-", "V", "V+K", "grace", "20V", "term", "excuse", "wanted", "durable", "renewal", "mark",
	"declaration", "disconnect", "rejoin", "conflict", "eviction", "fence", "return", "emptied", "close"}

func (e RankEvent) String() string { return rankEventNames[e] }

// Shown is the coarser state that commands and metrics show.
type Shown uint8

// The shown states.
const (
	ShownOpening Shown = iota
	ShownOpen
	ShownStale
	ShownEvicting
	ShownClosing
	ShownReconnect
	ShownDead
)

// ShownNames has the name of each Shown.
var ShownNames = [...]string{"opening", "open", "stale", "evicting", "closing", "reconnect", "dead"}

func (s Shown) String() string { return ShownNames[s] }

// Caching is what a client's host may show without asking the rank.
type Caching uint8

// The values of the column caches.
const (
	CachesRecorded Caching = iota // what the rank's records of its caps and leases allow
	CachesAnything                // the rank has no such records, so nothing may change
	CachesNothing                 // the rank takes read caps and leases without an answer
	cachesAsBefore
)

var cachingNames = []string{"recorded", "anything", "nothing", "="}

// Action is what a rank does when a session enters a state.
type Action uint8

// The values of the column entry.
const (
	NoAction  Action = iota
	Blocklist        // end its requests, and ask the monitors for a fence
	Record           // journal what its client may reclaim
	Release          // give its write caps and file locks to others
	Void             // end its caps and leases, but keep the deleted files that it has open
	Drop             // end all its caps and leases
	Forget           // remove it from the journal
	Close            // end all that it has, and remove it from the journal
)

var actionNames = []string{"-", "blocklist", "record", "release", "void", "drop", "forget", "close"}

// RankRow is what a state allows.
type RankRow struct {
	Shown    Shown
	Hears    bool // its messages are handled
	Serves   bool // it is sent replies, grants and revokes
	Grants   bool // it may gain caps
	Writes   bool // it keeps its write caps and file locks
	Reclaims bool // a new session of its client may finish its work
	Entry    Action
	caches   Caching
}

// Rank is where a session is in its rank's table. The zero value is a session that is opening.
type Rank struct {
	State  RankState
	Caches Caching
}

// RankTable is the states and moves of a session on its rank.
type RankTable struct {
	rows  []RankRow
	moves moves
}

// Ranks is the table that ranks run.
var Ranks = newRankTable(parseGrid(rankStates), parseGrid(rankMoves))

func newRankTable(states, moves grid) *RankTable {
	states.requireStates(rankStateNames)
	t := &RankTable{moves: parseMoves(moves, rankStateNames, rankEventNames)}
	for i := range states.rows {
		t.rows = append(t.rows, RankRow{
			Shown:    Shown(indexOf(ShownNames[:], states.cell(i, "shown"))),
			Hears:    states.flag(i, "hears"),
			Serves:   states.flag(i, "serves"),
			Grants:   states.flag(i, "grants"),
			Writes:   states.flag(i, "writes"),
			Reclaims: states.flag(i, "reclaims"),
			Entry:    Action(indexOf(actionNames, states.cell(i, "entry"))),
			caches:   Caching(indexOf(cachingNames, states.cell(i, "caches"))),
		})
	}
	return t
}

// Row returns what a session may do.
func (t *RankTable) Row(r Rank) *RankRow { return &t.rows[r.State] }

// Start returns a session that begins in the given state.
func (t *RankTable) Start(state RankState) Rank { return t.enter(Rank{}, state) }

func (t *RankTable) enter(r Rank, state RankState) Rank {
	r.State = state
	if caches := t.rows[state].caches; caches != cachesAsBefore {
		r.Caches = caches
	}
	return r
}

// Next returns the session after an event, and whether its state has a move for that.
func (t *RankTable) Next(r Rank, e RankEvent) (next Rank, moved bool) {
	to, moved := t.moves.next(uint8(r.State), uint8(e))
	if !moved {
		return r, false
	}
	return t.enter(r, RankState(to)), true
}

// Moves reports whether the session's state has a move for an event.
func (t *RankTable) Moves(r Rank, e RankEvent) bool {
	_, found := t.moves.next(uint8(r.State), uint8(e))
	return found
}

// Quiets reports whether the rank must refuse all changes, because it has evicted the session without
// knowing what that caches.
func (t *RankTable) Quiets(r Rank) bool { return r.Caches == CachesAnything && !t.Row(r).Hears }
