// Package delegationstate tracks Fx on one directory, and decides when asking for it pays; see
// docs/internals/caps.md. It is a pure core: package delegation acts on it.
package delegationstate

import (
	"time"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// IdleAfter is how long a delegation is kept without a change.
	IdleAfter = int64(500 * time.Millisecond)
	// A client asks for one after firstStreak synchronous changes in a row. The number doubles, up to
	// maxBackoff times, when it is refused or lost before it has served worthwhileOps. While other
	// delegations are in use it asks at the first change, which then costs the same round trip.
	firstStreak   = 2
	maxBackoff    = 9
	worthwhileOps = 8
)

// Dir is the state of one directory. The inode's lock guards it.
type Dir struct {
	link      uint64 // the session's LinkGen under which it was granted; 0: it is not held
	layout    wire.Layout
	inlineMax uint32
	usedAt    int64
	ops       int // under the delegation, or else synchronous ones in a row
	backoff   int
}

// Held reports whether the delegation was granted over this link to the rank, with which it ends.
func (d *Dir) Held(link uint64) bool { return d.link != 0 && d.link == link }

// Layout is that of the files made under it.
func (d *Dir) Layout() wire.Layout { return d.layout }

// InlineMax is the size up to which they may become inline.
func (d *Dir) InlineMax() uint32 { return d.inlineMax }

// Idle reports whether the directory has not been changed for IdleAfter.
func (d *Dir) Idle(now int64) bool { return now-d.usedAt >= IdleAfter }

// Grant takes a delegation, or renews the one that is held.
func (d *Dir) Grant(link uint64, layout wire.Layout, inlineMax uint32, now int64) {
	if !d.Held(link) {
		d.link, d.ops = link, 0
	}
	d.layout, d.inlineMax = layout, inlineMax
	d.usedAt = now
}

// Use counts an asynchronous change.
func (d *Dir) Use(now int64) {
	d.ops++
	d.usedAt = now
}

// End forgets the delegation, and reports whether there was one, even of an earlier link.
func (d *Dir) End() bool {
	if d.link == 0 {
		return false
	}
	d.link, d.ops = 0, 0
	return true
}

// Lose is End while the directory is still in use. The next request waits longer if this
// delegation has not paid.
func (d *Dir) Lose() {
	if d.ops < worthwhileOps {
		d.backoff = min(d.backoff+1, maxBackoff)
	} else {
		d.backoff /= 2
	}
	d.End()
}

// Refused is Lose for a delegation that the rank has not granted. The streak begins again.
func (d *Dir) Refused() {
	d.ops = 0
	d.Lose()
}

// Wants counts a change without the delegation, and reports whether to ask for it. eager: other
// delegations are in use, and no other client seems to use this directory.
func (d *Dir) Wants(now int64, eager bool) bool {
	if d.Idle(now) {
		d.ops, d.backoff = 0, d.backoff/2 // or short bursts would never ask again
	}
	d.usedAt = now
	d.ops++
	return eager && d.backoff == 0 || d.ops > firstStreak<<d.backoff
}
