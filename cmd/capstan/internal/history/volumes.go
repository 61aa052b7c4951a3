package history

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
)

var errOtherVolume = errors.New("a later volume has taken its name, and may be another tenant's: name it in another run, with --to")

// checkSameVolume refuses to fill a volume from an earlier one of the same name.
func checkSameVolume(past, live *node) error {
	if isVolume, err := treecopy.IsVolumes(live, ".."); !isVolume {
		return err
	}
	if same, err := treecopy.SameOrigin(past, live); same || err != nil {
		return err
	}
	return errOtherVolume
}

// markVolume lets the copy of a volume count as that volume.
func markVolume(past, staging *node, into *target, name string) error {
	if inVolumes, err := treecopy.IsVolumes(into.dir, "."); !inVolumes {
		return err
	}
	copied, err := ignoreAbsent(staging.Open(name, unix.O_PATH))
	if copied == nil {
		return err
	}
	defer copied.Close()
	if copied.Kind() != unix.S_IFDIR {
		return nil
	}
	earlier, err := past.Descend([]string{name})
	if err != nil {
		return err
	}
	defer earlier.Close()
	return treecopy.MarkOrigin(earlier, copied)
}
