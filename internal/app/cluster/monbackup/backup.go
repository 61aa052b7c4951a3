// Package monbackup saves the monitors' state and brings a saved state up to date.
//
// A backup's maps are usually older than the data. Starting from them could make a stale replica
// the primary, undo a PG split or hand out inode numbers twice. A restore therefore takes only the
// keys and the lists of servers and monitors from the backup, and the newest maps from the OSDs.
package monbackup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/mon"
)

// Snapshot answers a monitor's admin command "backup".
type Snapshot struct {
	Index uint64 `json:"index"` // of the Raft log
	State []byte `json:"state"`
}

// Save writes the newest state that any monitor has to path. It needs no quorum, and it replaces
// no file other than a backup.
func Save(ctx context.Context, c *adminc.Client, path string) (mon.State, error) {
	if _, err := mapfile.Backup.Read(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return mon.State{}, fmt.Errorf("choose another file name: %w", err)
	}
	var newest Snapshot
	errs := []error{errors.New("no monitor sent its state")}
	for _, a := range adminc.Survey[Snapshot](ctx, c, c.Names("mon."), "backup") {
		errs = append(errs, a.Err)
		if a.Err == nil && a.Value.Index > newest.Index {
			newest = a.Value
		}
	}
	if newest.State == nil {
		return mon.State{}, errors.Join(errs...)
	}
	state, err := mon.DecodeState(newest.State)
	if err != nil {
		return mon.State{}, err
	}
	if state.OSD.Epoch == 0 {
		return mon.State{}, errors.New("the monitors that answer have not loaded a state: they need a quorum for that")
	}
	return state, mapfile.Backup.Write(path, newest.State)
}

// Load reads what Save wrote.
func Load(path string) (mon.State, error) {
	b, err := mapfile.Backup.Read(path)
	if err != nil {
		return mon.State{}, err
	}
	state, err := mon.DecodeState(b)
	if err != nil {
		return mon.State{}, fmt.Errorf("%s may be from a newer release: %w", path, err)
	}
	return state, nil
}
