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

// SetSchedule replaces it. The zero value removes it.
func SetSchedule(dir string, s wire.SnapSchedule) error {
	text, jsonErr := json.Marshal(s)
	snapDir, err := SnapDir(dir)
	switch {
	case err != nil || jsonErr != nil:
		return errors.Join(err, jsonErr)
	case s.EverySeconds == 0:
		err = unix.Removexattr(snapDir, wire.SnapScheduleXattr)
	default:
		err = unix.Setxattr(snapDir, wire.SnapScheduleXattr, text, 0)
	}
	if errors.Is(err, unix.EINVAL) && (s.Protected || s.Expendable) {
		return fmt.Errorf("schedule of %q: a protected or expendable one needs a mount of version 0.4.0: %w", dir, err)
	}
	if err != nil && !errors.Is(err, unix.ENODATA) {
		return explain(fmt.Errorf("schedule of %q: %w", dir, err))
	}
	return nil
}
