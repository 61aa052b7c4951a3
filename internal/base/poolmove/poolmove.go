// Package poolmove has the messages by which a client moves a file's data to another pool. They travel in
// Request.Xval and Reply.Value of wire.OpPoolMove. docs/internals/data.md has the rules PM1 to PM5.
//
//	Begin ──▶ copy and read back, with a Renew now and then ──▶ Switch ──▶ End
//	                        └─────────── on any failure ────────────────────┘
//
// Each step may be repeated. A step that fails changes nothing:
//
//	EEXIST       the file is in that pool already
//	EBUSY        another client uses or moves the file; one that only caches it was asked to release it
//	ENOLCK       an evicted client may still reclaim the file
//	ECANCELED    the file has changed, or was used after Request.Since
//	EINPROGRESS  the rank cannot tell yet, or is still removing objects: ask again
//	ESTALE       the file is gone, or the rank has given the move up
//	EXDEV        the target is no data pool
//	EIO          the file's layout was guessed by a repair, or a PG was lost during the move
package poolmove

import "github.com/capstan-fs/capstan/wire"

// Step is the kind of a request.
type Step uint8

// Steps.
const (
	Check  Step = iota + 1 // answer as Begin would, and change nothing
	Begin                  // journal the target, and answer with a Grant
	Renew                  // answer with a fresh Grant
	Switch                 // give the file the target as its pool
	End                    // remove the copy that the layout does not name
)

// Request is one step of a move.
type Request struct {
	Step  Step
	Owner wire.Instance // as which the client writes the copy
	ID    uint64        // tells the moves of one owner apart
	Pool  uint32        // the target
	Since wire.Time     // no time of the file may be later
}

// Grant describes the data to copy.
type Grant struct {
	Layout  wire.Layout
	Size    uint64
	Origins []wire.Origin
	Inline  []byte
	Keep    *wire.Keep // for the writes, so that earlier snapshots keep nothing of the copy
	Barrier wire.Epoch
	HadLoss bool // the file's pool has lost a PG at some time
}
