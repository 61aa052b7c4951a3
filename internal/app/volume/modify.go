package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/app/cluster/rates"
	"github.com/capstan-fs/capstan/wire"
)

// Modify gives a volume the file limit, layout and rates that are set in spec, also while it is mounted.
// The volume of a snapshot has no new files, so only the rates concern it.
func (m *Manager) Modify(ctx context.Context, spec Spec) error {
	_, err := m.onVolume(ctx, spec.Name, func(t *tree) (Info, error) {
		info, dir, err := t.open(spec.Name)
		if errors.Is(err, ErrAdopted) && info.Snapshot != "" {
			err = nil
		} else if err == nil {
			err = t.modify(dir, info, spec)
		}
		if err != nil || spec.BytesPerSecond == nil && spec.OpsPerSecond == nil {
			return info, err
		}
		return info, rates.Set(ctx, m.env, wire.VolumeSubject(spec.Name), spec.BytesPerSecond, spec.OpsPerSecond)
	})
	return err
}

// modify checks everything before it changes anything.
func (t *tree) modify(dir wire.Ino, info Info, spec Spec) error {
	layout, err := t.layoutValue(dir, spec.Layout)
	if err != nil {
		return err
	}
	if files := spec.MaxFiles; files != nil {
		if err := checkLimits(info.Size, *files); err != nil {
			return err
		}
		if !info.fitsFileLimit(*files) {
			return fmt.Errorf("%w file limit %d: it holds %d files", ErrInvalid, *files, info.Files)
		}
		if err := t.setLimit(dir, wire.QuotaFilesXattr, *files, 0); err != nil {
			return err
		}
	}
	if err := t.setLayout(dir, layout); err != nil {
		return err
	}
	return t.Sync(t.ctx)
}
