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
	"io"
	"io/fs"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// Snapshot answers a monitor's admin command "backup". It has either State or Sealed.
type Snapshot struct {
	Index  uint64  `json:"index"` // of the Raft log
	State  []byte  `json:"state"`
	Sealed *Sealed `json:"sealed,omitempty"`
}

// Summary describes a backup.
type Summary struct {
	Cluster string     `json:"cluster"`
	Epoch   wire.Epoch `json:"epoch"`
	Secret  string     `json:"secret"` // the fingerprint of the one that seals it, if any
}

// Sealed is the state of an encrypted monitor. The monitor seals it, so the host that saves it needs
// no secret.
type Sealed struct {
	Summary
	State []byte `json:"state"`
}

// Seal returns the snapshot of an encrypted monitor.
func Seal(index uint64, state mon.State, secrets secret.List) (Snapshot, error) {
	sealed, err := secrets.Seal(state.Encode())
	summary := Summary{Cluster: state.OSD.Cluster.String(), Epoch: state.OSD.Epoch, Secret: secrets.Current()}
	return Snapshot{Index: index, Sealed: &Sealed{summary, sealed}}, err
}

// betterThan prefers any sealed snapshot, because only some monitors have a secret during a conversion.
func (s Snapshot) betterThan(other Snapshot) bool {
	if sealed := s.Sealed != nil && s.Index > 0; sealed != (other.Sealed != nil) {
		return sealed
	}
	return s.Index > other.Index
}

func (s Snapshot) summary() (Summary, error) {
	if s.Sealed != nil {
		return s.Sealed.Summary, nil
	}
	state, err := mon.DecodeState(s.State)
	if err != nil {
		return Summary{}, err
	}
	return Summary{Cluster: state.OSD.Cluster.String(), Epoch: state.OSD.Epoch}, nil
}

// Save writes the newest state that any monitor has to path. It needs no quorum, and it replaces
// no file other than a backup. That must be of the same cluster, unless it is sealed and so cannot be read.
func Save(ctx context.Context, c *adminc.Client, path string) (Summary, error) {
	var earlier Summary
	payload, sealed, err := read(path)
	if err == nil && !sealed {
		earlier, err = Snapshot{State: payload}.summary()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Summary{}, fmt.Errorf("choose another file name: %w", err)
	}
	return take(ctx, c, func(s Summary, kind mapfile.Kind, state []byte) error {
		if earlier.Epoch != 0 && earlier.Cluster != s.Cluster {
			return fmt.Errorf("%s is a backup of the cluster %s, and this is %s: check --conf, or choose another file name",
				path, earlier.Cluster, s.Cluster)
		}
		return kind.Write(path, state)
	})
}

// Print is Save for a stream.
func Print(ctx context.Context, c *adminc.Client, w io.Writer) (Summary, error) {
	return take(ctx, c, func(_ Summary, kind mapfile.Kind, state []byte) error {
		_, err := w.Write(kind.Encode(state))
		return err
	})
}

func take(ctx context.Context, c *adminc.Client, write func(Summary, mapfile.Kind, []byte) error) (Summary, error) {
	var newest Snapshot
	errs := []error{errors.New("no monitor sent its state")}
	for _, a := range survey(ctx, c) {
		errs = append(errs, a.Err)
		if a.Err == nil && a.Value.betterThan(newest) {
			newest = a.Value
		}
	}
	if newest.Index == 0 {
		return Summary{}, errors.Join(errs...)
	}
	summary, err := newest.summary()
	switch {
	case err != nil:
		return summary, err
	case summary.Epoch == 0:
		return summary, errors.New("the monitors that answer have not loaded a state: they need a quorum for that")
	case newest.Sealed != nil:
		return summary, write(summary, mapfile.SealedBackup, newest.Sealed.State)
	}
	return summary, write(summary, mapfile.Backup, newest.State)
}

// survey asks all monitors. If none answers at once, it gives them the time that a key service may need.
func survey(ctx context.Context, c *adminc.Client) []adminc.Answer[Snapshot] {
	names := c.Names("mon.")
	answers := adminc.Survey[Snapshot](ctx, c, names, "backup")
	if slices.ContainsFunc(answers, func(a adminc.Answer[Snapshot]) bool { return a.Err == nil }) {
		return answers
	}
	return adminc.SurveyPatiently[Snapshot](ctx, c, names, "backup")
}

func read(path string) (payload []byte, sealed bool, err error) {
	if mapfile.SealedBackup.Is(path) {
		payload, err = mapfile.SealedBackup.Read(path)
		return payload, true, err
	}
	payload, err = mapfile.Backup.Read(path)
	return payload, false, err
}

// Load reads what Save wrote. It uses the source only for a sealed backup.
func Load(ctx context.Context, path string, source secret.Source) (mon.State, error) {
	b, sealed, err := read(path)
	if err == nil && sealed {
		b, err = unseal(ctx, path, b, source)
	}
	if err != nil {
		return mon.State{}, err
	}
	state, err := mon.DecodeState(b)
	if err != nil {
		return mon.State{}, fmt.Errorf("%s may be from a newer release: %w", path, err)
	}
	return state, nil
}

func unseal(ctx context.Context, path string, sealed []byte, source secret.Source) ([]byte, error) {
	if source == "" {
		return nil, fmt.Errorf("%s is sealed: say with --secret-from where its secret is", path)
	}
	secrets, err := source.Read(ctx)
	if err != nil {
		return nil, err
	}
	state, err := secrets.Open(sealed)
	if errors.Is(err, secret.ErrNoMatch) {
		return nil, fmt.Errorf("wrong secret: %s is sealed with none of %v; add the secret of that time to the source", path, secrets)
	}
	return state, err
}
