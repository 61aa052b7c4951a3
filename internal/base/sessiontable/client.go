package sessiontable

// Read a row aloud: "without a link, the client knows that the rank has its session. It sends nothing
// and grants no locks, but it caches and writes under its caps while its last renewal is valid."
const clientStates = `
state         shown         known  link  sends  caps   grants  restarts
unopened      none          -      -     -      -      -       -
opening       opening       -      yes   -      -      -       -
open          open          yes    yes   yes    valid  term    -
unlinked      none          yes    -     -      valid  -       -
reconnecting  reconnecting  yes    yes   -      valid  -       -
evicted       none          yes    -     -      -      -       yes
refused       none          -      -     -      -      -       yes
`

const clientMoves = `
from                                                on           to
unopened                                            link         opening
unlinked                                            link         reconnecting
opening,open                                        opened       open
reconnecting,open                                   reconnected  open
opening                                             unlink       unopened
open,reconnecting                                   unlink       unlinked
open,reconnecting                                   eviction     evicted
opening                                             eviction     refused
opening,open,unlinked,reconnecting                  closed       unopened
opening,open,unlinked,reconnecting,evicted,refused  restart      unopened
`

// ClientState is a row of the client's table. The zero value is a session that has not begun.
type ClientState uint8

// The states of a session in its client.
const (
	ClientUnopened ClientState = iota
	ClientOpening
	ClientOpen
	ClientUnlinked
	ClientReconnecting
	ClientEvicted
	ClientRefused
)

var clientStateNames = []string{"unopened", "opening", "open", "unlinked", "reconnecting", "evicted", "refused"}

func (s ClientState) String() string { return clientStateNames[s] }

// ClientEvent is what moves a session in its client.
type ClientEvent uint8

// The events.
const (
	OnLink ClientEvent = iota
	OnOpened
	OnReconnected
	OnUnlink
	OnEvicted
	OnClosed
	OnRestart
)

var clientEventNames = []string{"link", "opened", "reconnected", "unlink", "eviction", "closed", "restart"}

// Limit says for how long a client may use a right.
type Limit uint8

// The values of the columns caps and grants. No row says "always": seeded bugs do.
const (
	forbidden  Limit = iota
	always           // whatever the clock says
	whileValid       // until V after it sent the last acknowledged renewal, and not during a reclaim
	withinTerm       // like whileValid, and only until the term of the delegation ends
)

var limitNames = []string{"-", "always", "valid", "term"}

// Lease is what a client knows of the time that it has left.
type Lease struct {
	Now, ValidUntil, TermEnd int64
	Reclaiming               bool // it is restoring the work of an evicted session
}

// Allows reports whether the right may be used now.
func (l Limit) Allows(lease Lease) bool {
	valid := lease.Now < lease.ValidUntil && !lease.Reclaiming
	switch l {
	case whileValid:
		return valid
	case withinTerm:
		return valid && lease.Now < lease.TermEnd
	default:
		return l == always
	}
}

// ClientRow is what a state allows.
type ClientRow struct {
	Shown    string // in the mount's status
	Known    bool   // the rank has the session, so a new link reconnects
	Link     bool   // the client keeps its link
	Sends    bool   // requests, flushes and renewals leave, and so do the requests of a reclaim
	Caps     Limit  // it answers from its cache, buffers and writes under its caps
	Grants   Limit  // it grants delegated file locks
	Restarts bool   // it takes a new instance, and reclaims the work of this one
}

// ClientTable is the states and moves of a session in its client.
type ClientTable struct {
	rows  []ClientRow
	moves moves
}

// Clients is the table that clients run.
var Clients = newClientTable(parseGrid(clientStates), parseGrid(clientMoves))

func newClientTable(states, moves grid) *ClientTable {
	states.requireStates(clientStateNames)
	t := &ClientTable{moves: parseMoves(moves, clientStateNames, clientEventNames)}
	for i := range states.rows {
		t.rows = append(t.rows, ClientRow{
			Shown:    states.cell(i, "shown"),
			Known:    states.flag(i, "known"),
			Link:     states.flag(i, "link"),
			Sends:    states.flag(i, "sends"),
			Caps:     Limit(indexOf(limitNames, states.cell(i, "caps"))),
			Grants:   Limit(indexOf(limitNames, states.cell(i, "grants"))),
			Restarts: states.flag(i, "restarts"),
		})
	}
	return t
}

// Row returns what a session may do.
func (t *ClientTable) Row(s ClientState) *ClientRow { return &t.rows[s] }

// Next returns the state after an event, and whether there is a move for that.
func (t *ClientTable) Next(s ClientState, e ClientEvent) (next ClientState, moved bool) {
	to, moved := t.moves.next(uint8(s), uint8(e))
	return ClientState(to), moved
}
