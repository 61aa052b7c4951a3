// Package twophase commits a transaction on several ranks or on none (docs/internals/ranks.md).
//
//	coordinator                          participant
//	Ballot       ── Prepare ──▶          locks its part, journals "prepared"
//	             ◀─ Prepared ──
//	journals its part and "committed"
//	Coordinator  ── Decided ──▶          journals its part and "finished"
//	             ◀─ PartDone ──
//
// A transaction without a commit record is aborted (presumed abort). Every segment head repeats the
// open records. A rank that replays "prepared" asks the coordinator, and serves nobody until it knows
// the outcome. The coordinator needs only its own journal, so ranks that recover together can
// answer each other.
package twophase

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// Sender is what the package needs of output.Peers.
type Sender interface {
	Send(to wire.Rank, after journal.Pos, m wire.Message)
}

// Journal is what it needs of mdlog.Log.
type Journal interface{ End() journal.Pos }
