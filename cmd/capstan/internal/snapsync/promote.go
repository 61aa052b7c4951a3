package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// Promotion is the result of Promote.
type Promotion struct {
	Status
	Directory string `json:"directory"`
	Already   string `json:"already,omitempty"` // the snapshot which shows that it was live before, so nothing was undone
	Schedules int    `json:"resumed_schedules"`
}

// Promote makes the target of a mirror a live tree, as it was after the last finished round. It does not
// need the source. Running it again undoes nothing.
func (c Copier) Promote(ctx context.Context, path string) (p Promotion, _ error) {
	target, err := openLive(path)
	if err != nil {
		return p, err
	}
	defer target.close()
	if err := p.read(target); err != nil {
		return Promotion{}, err
	}
	lock, err := target.lock()
	if err != nil {
		return Promotion{}, err
	}
	defer lock.Close()
	h, err := target.history()
	if err != nil {
		return Promotion{}, err
	}
	last := h.received("").last()
	p.Directory, p.Already = path, h.promotion(last).Path
	var incomplete error
	if p.Already == "" {
		_, incomplete = c.rollBack(ctx, target, rollback{to: last, saveAs: mirrorname.Superseded}, &p.Undone)
		if incomplete != nil && !errors.Is(incomplete, treecopy.ErrIncomplete) {
			return p, fmt.Errorf("%q is not promoted: %w", path, incomplete)
		}
	}
	p.Schedules, err = c.goLive(target, mirrorname.Parse(last.Name))
	if err = cmp.Or(err, p.read(target)); err == nil && len(p.Lacks) > 0 {
		err = fmt.Errorf("it is promoted, but its last round lacked %d entries", len(p.Lacks))
	}
	return p, errors.Join(err, incomplete)
}

// goLive marks a target as promoted, and returns how many schedules it has resumed.
func (c Copier) goLive(target *liveDir, round mirrorname.Name) (resumed int, _ error) {
	h, err := target.history()
	if err != nil {
		return 0, err
	}
	round.Kind, round.Incomplete = mirrorname.Promoted, false
	if len(h.beginning(round.String())) == 0 {
		if _, err := target.take(round.String()); err != nil {
			return 0, err
		}
	}
	schedules, err := target.schedules()
	failures := 0
	for path, s := range schedules {
		if !s.Paused {
			continue
		}
		s.Paused = false
		if err := target.setSchedule(path, s); err != nil {
			failures++
			c.OnFailure(path, nofollow.Wrap("snapshot schedule", err))
		} else {
			resumed++
		}
	}
	if failures > 0 {
		err = fmt.Errorf("%d schedules stay paused: run it again", failures)
	}
	return resumed, errors.Join(err, writeNote(target.node, lacksNote, ""), target.noteCarried("", ""))
}
