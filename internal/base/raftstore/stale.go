package raftstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

const (
	// VotersFile says whether the monitor is the only voter, and since which entry.
	VotersFile = "voters.json"
	// OfficesFile lists the terms in which a monitor of this cluster has served as the only voter.
	OfficesFile = "offices.json"
	// LineageFile lists the last leaders and changes of the members that the monitor knows to be committed.
	LineageFile = "lineage.json"
	staleFile   = "stale.json"
)

// ErrStale is the damage of a store that has a StaleMark.
var ErrStale = errors.New("it is an old copy")

// StaleMark makes Check find a store damaged, until the store is set aside.
type StaleMark struct {
	Witness  string `json:"witness"`            // the address of a monitor with a newer log
	Replaced bool   `json:"replaced,omitempty"` // the quorum has its name under another identity
	Voteless bool   `json:"voteless,omitempty"` // the witness has no vote, so nobody may be able to refill the store
	// Superseded says that the monitor has gone on with voters that the cluster had replaced.
	Superseded bool `json:"superseded,omitempty"`
	// Restored says that the cluster's monitors have been restored from a backup since.
	Restored bool `json:"restored,omitempty"`
	// Served says that the monitor has led a cluster of its own since the image was taken. OSDs have booted in that.
	Served bool    `json:"served"`
	OSDs   []int32 `json:"osds,omitempty"`
}

// Damage describes the marked store in dir.
func (m StaleMark) Damage(dir string) error {
	when, more := "when this monitor was the only voter", ""
	if m.Replaced {
		when = "before this monitor was last refilled"
	}
	if m.Superseded {
		when = "before the cluster changed its monitors"
	}
	if m.Restored {
		when = "before the monitors were restored"
	}
	if m.Served {
		more = ". It has led a second cluster, and the writes made in that are dropped"
	}
	if m.Voteless {
		more += ". The other monitor has no vote: run `capstan mon backup` and `capstan mon restore` on its server, and leave this one as it is"
	}
	return fmt.Errorf("%s is %w: %w, from the time %s; the monitor at %s has a newer log%s", dir, ErrDamaged, ErrStale, when, m.Witness, more)
}

// Save marks the store in dir.
func (m StaleMark) Save(dir string) error {
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, staleFile), b, 0o600)
}

// ReadVoters decodes the VotersFile of the store in dir.
func ReadVoters(dir string, into any) error {
	b, err := os.ReadFile(filepath.Join(dir, VotersFile))
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

// ReadStaleMark returns nil if the store in dir has no mark.
func ReadStaleMark(dir string) (*StaleMark, error) {
	path, mark := filepath.Join(dir, staleFile), &StaleMark{}
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(b, mark)
	}
	if err != nil {
		return nil, classify(path, err)
	}
	return mark, nil
}
