package mds

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// SessionKey names a session: the nonce of the client's instance, which is never drawn twice.
// 0 is the rank itself.
type SessionKey uint64

// EventKind says which fields of an Event count.
type EventKind uint8

// Kinds of events.
const (
	// FromSession: Msg with Tid came from Session (for SessionOpen: the instance of the hello).
	FromSession EventKind = iota + 1
	// SessionGone: the transport of Session ended for good (its lossless session cannot resume).
	SessionGone
	// JournalDone: the write that was asked for at Off is durable.
	JournalDone
	// ObjectDone: the operation with Token ended.
	ObjectDone
	// Tick: time passed; sent at or after Effects.NextTick.
	Tick
	// Blocklisted: Instance is fenced from OSDMap epoch Epoch on.
	Blocklisted
	// Maps: a newer OSDMap or FSMap is known.
	Maps
	// Stop: finish cleanly: flush, close.
	Stop
	// FromPeer: Msg came from the holder of Rank.
	FromPeer
	// PeerUp: a session toward Rank begins anew, or one from there.
	PeerUp
	// Start: the first event; the rank reads its journal, or makes it.
	Start
	// SessionDenied: the key of Session was revoked.
	SessionDenied
	// Upgraded: the holders of all ranks read metadata of CurrentFormat.
	Upgraded
	// SnapshotsRefused: the monitors do not allow snapshots, for Reason.
	SnapshotsRefused
	// Repaired: a tool has repaired objects, among them those of the dirfrags Dirs.
	Repaired
	// Damaged: a tool has found the objects of the dirfrags Dirs damaged, and will rebuild them.
	Damaged
)

// Event is one thing that happened. It is a flat value so that the hot path makes no garbage.
type Event struct {
	Kind    EventKind
	Now     int64     // monotonic nanoseconds
	Wall    wire.Time // the clock on the wall, for timestamps of files
	Muted   bool      // the rank has no lease, so what it sends now waits
	Session SessionKey
	Tid     uint64
	Msg     wire.Message

	Off      journal.Pos
	LowSpace bool // JournalDone: the write went into the OSDs' reserve

	WallAgreed bool // a majority of the monitors has the time in Wall

	Token uint64
	Errno uint32
	Res   []wire.ObjResult

	Rank     wire.Rank // of a peer
	Instance wire.Instance
	Epoch    wire.Epoch

	Dirs []wire.Ino

	OSDMap *clustermap.OSDMap
	FSMap  *clustermap.FSMap

	Identity *wire.Identity // FromSession: the key of its connection; nil: none
	More     bool           // another event follows at once, and may share this one's journal write
	Reason   string

	// LastStepNs is how long the previous step took. With 0, the rank assumes a fixed time for each request.
	LastStepNs int64
	// BusyNs is how long the daemon was busy, also outside of steps, since it last said so.
	BusyNs int64
	// LagNs is how long a message of a client may have been waiting for the rank. Clients get that
	// much longer to answer.
	LagNs int64
}
