package snapsync

import (
	"encoding/json"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// Schedule returns that of a directory, or the zero value.
func Schedule(dir string) (s wire.SnapSchedule, _ error) {
	snapDir, err := SnapDir(dir)
	if err != nil {
		return s, err
	}
	text := make([]byte, 4096)
	switch n, err := unix.Getxattr(snapDir, wire.SnapScheduleXattr, text); {
	case errors.Is(err, unix.ENODATA):
		return s, nil
	case err != nil:
		return s, fmt.Errorf("schedule of %q: %w", dir, err)
	default:
		err = json.Unmarshal(text[:n], &s)
		return s, err
	}
}

// SetSchedule replaces the schedule of a directory. The zero value removes the schedule.
func SetSchedule(dir string, s wire.SnapSchedule) error {
	live, err := openLive(dir)
	if err != nil {
		return err
	}
	defer live.close()
	err = live.storeSchedule(s)
	if errors.Is(err, unix.EINVAL) && (s.Protected || s.Expendable) {
		return fmt.Errorf("schedule of %q: a protected or expendable one needs a mount of version 0.4.0: %w", dir, err)
	}
	if err != nil && !errors.Is(err, unix.ENODATA) {
		return explain(fmt.Errorf("schedule of %q: %w", dir, err))
	}
	return nil
}

// storeSchedule removes a schedule that has no period.
func (d *liveDir) storeSchedule(s wire.SnapSchedule) error {
	if s.EverySeconds == 0 {
		return d.snapDir.RemoveXattr(wire.SnapScheduleXattr)
	}
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return d.snapDir.SetXattr(wire.SnapScheduleXattr, string(text))
}
