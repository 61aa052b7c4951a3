// Package mapfile stores cluster maps outside the monitors: in backups, and in the copy of the
// newest maps that each OSD keeps.
package mapfile

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
)

// Kind is the first line of a file.
type Kind string

// The kinds of file.
const (
	Backup  Kind = "capstan-monitor-backup 1"
	OSDCopy Kind = "capstan-osd-maps 1"

	SealedBackup Kind = "capstan-sealed-monitor-backup 1"
)

const maxBytes = 256 << 20

// Encode returns the content of a file of this kind.
func (k Kind) Encode(payload []byte) []byte {
	sum := sha256.Sum256(payload)
	return slices.Concat([]byte(k+"\n"), sum[:], payload)
}

// Write replaces the file at path atomically and durably. Only its owner may read it.
func (k Kind) Write(path string, payload []byte) error {
	if err := atomicfile.Write(path, k.Encode(payload), 0o600); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// Read returns the payload of a file of this kind.
func (k Kind) Read(path string) ([]byte, error) {
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	return k.payload(path, b)
}

// Is reports whether path can be read, and begins like a file of this kind.
func (k Kind) Is(path string) bool {
	b, err := readFile(path)
	return err == nil && bytes.HasPrefix(b, []byte(k+"\n"))
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(f, maxBytes))
	return b, errors.Join(err, f.Close())
}

func (k Kind) payload(path string, b []byte) ([]byte, error) {
	b, ok := bytes.CutPrefix(b, []byte(k+"\n"))
	if !ok {
		return nil, fmt.Errorf("%s does not start with %q: it is another kind of file, or from a newer release", path, k)
	}
	if len(b) < sha256.Size || sha256.Sum256(b[sha256.Size:]) != [sha256.Size]byte(b) {
		return nil, fmt.Errorf("%s is damaged or truncated: its checksum does not match", path)
	}
	return b[sha256.Size:], nil
}
