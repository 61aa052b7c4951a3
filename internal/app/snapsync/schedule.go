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
	var text []byte
	snapDir, err := SnapDir(dir)
	if err == nil {
		err = Xattr(snapDir, wire.SnapScheduleXattr, "%s", &text)
	}
	if err == nil {
		err = json.Unmarshal(text, &s)
	} else if errors.Is(err, unix.ENODATA) {
		err = nil
	}
	return s, err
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
	if err != nil && !errors.Is(err, unix.ENODATA) {
		return explain(fmt.Errorf("schedule of %q: %w", dir, err))
	}
	return nil
}
