package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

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
	if err := target.renewPromotion(); err != nil {
		return Promotion{}, err
	}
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
	p.Schedules, err = c.goLive(target, last)
	if err = cmp.Or(err, p.read(target)); err == nil && len(p.Lacks) > 0 {
		err = fmt.Errorf("it is promoted, but its last round lacked %d entries", len(p.Lacks))
	}
	return p, errors.Join(err, incomplete)
}

// promotionName names the snapshot which shows that a target has become live after a round.
func promotionName(round Snapshot) string {
	name := mirrorname.Parse(round.Name)
	name.Kind = mirrorname.Promoted
	name.Incomplete = false
	return name.String()
}

// markPromoted leaves a snapshot, which the ranks and older versions see, and a note, which outlasts that snapshot.
// A top directory that is locked or has no room for xattrs gets only the snapshot.
func (d *liveDir) markPromoted(last Snapshot) error {
	h, err := d.history()
	if err != nil {
		return err
	}
	name := promotionName(last)
	if len(h.beginning(name)) == 0 {
		if _, err := d.take(name); err != nil {
			return err
		}
	}
	err = writeNote(d.node, promotedNote, name)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return nil
	}
	return nofollow.Wrap("note the promotion of "+d.path, err)
}

// notesPromotion reports whether the note says that the directory has become live after its last round.
func (d *liveDir) notesPromotion(last Snapshot) (bool, error) {
	note, err := readNote(d.node, promotedNote)
	return last.ID != 0 && note == promotionName(last), nofollow.Wrap(d.path, err)
}

// renewPromotion takes the snapshot of a promotion again if somebody has deleted that snapshot.
func (d *liveDir) renewPromotion() error {
	h, err := d.history()
	if err != nil {
		return err
	}
	last := h.received("").last()
	if promoted, err := d.notesPromotion(last); err != nil || !promoted {
		return err
	}
	return d.markPromoted(last)
}

// goLive marks a target as promoted after its last round, and returns how many schedules it has resumed.
func (c Copier) goLive(target *liveDir, last Snapshot) (resumed int, _ error) {
	if err := target.markPromoted(last); err != nil {
		return 0, err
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
	return resumed, errors.Join(err, writeNote(target.node, lacksNote, ""), target.noteCarried(lineage{}))
}
