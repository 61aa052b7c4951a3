// Package repairlog records what a program has repaired in a directory, so that health can name the
// disk and the cause until an operator has seen them.
package repairlog

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/smallfile"
)

const (
	// Name is that of the log, which has one line for each repair.
	Name = "repaired.txt"
	// KeptName is that of the damaged file which the last repair has set aside, if it has.
	KeptName = "repaired.old"

	maxLines = 8
)

// Add durably records a repair. A repair that is repeated after a crash is recorded once.
func Add(dir, text string) error {
	text = strings.Join(strings.Fields(text), " ")
	lines, err := Read(dir)
	if err != nil {
		lines = []string{"earlier repairs are unknown: " + err.Error()}
	}
	if slices.Contains(lines, text) {
		return nil
	}
	lines = append(lines, text)
	lines = lines[max(0, len(lines)-maxLines):]
	return atomicfile.Write(filepath.Join(dir, Name), []byte(strings.Join(lines, "\n")), 0o600)
}

// Read returns the last repairs in dir, oldest first.
func Read(dir string) ([]string, error) {
	text, err := smallfile.Read(filepath.Join(dir, Name), 1)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return strings.Split(string(text), "\n"), nil
}

// Clear deletes the log and the file that was set aside, and returns the paths that it has deleted.
func Clear(dir string) (deleted []string, _ error) {
	for _, name := range []string{KeptName, Name} {
		path := filepath.Join(dir, name)
		if err := os.Remove(path); err == nil {
			deleted = append(deleted, path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return deleted, err
		}
	}
	return deleted, nil
}
