package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/app/cluster/rates"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// LimitRates sets the rate limits of spec, if it has any. Create does not.
func (m *Manager) LimitRates(ctx context.Context, spec Spec) error {
	limits := func(rate *uint64) bool { return rate != nil && *rate != 0 }
	if !limits(spec.BytesPerSecond) && !limits(spec.OpsPerSecond) {
		return nil
	}
	if err := rates.Set(ctx, m.env, wire.VolumeSubject(spec.Name), spec.BytesPerSecond, spec.OpsPerSecond); err != nil {
		return fmt.Errorf("volume %s: set its rate limit: %w", spec.Name, err)
	}
	return nil
}

func (m *Manager) removeRates(ctx context.Context, name string) error {
	err := rates.Remove(ctx, m.env, wire.VolumeSubject(name))
	if refused, ok := errors.AsType[*mon.Refused](err); ok && refused.Errno == mon.ENOENT || errors.Is(err, rates.ErrOldMonitor) {
		return nil
	}
	return err
}
