// Package smallfile reads files that must fit into memory, so that a wrong path gives an error instead of
// exhausting it.
package smallfile

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// MiB is the unit of limits.
const MiB = 1 << 20

// Read is os.ReadFile for a file of at most limitMiB. It also takes pipes and devices.
func Read(path string, limitMiB int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(io.LimitReader(f, limitMiB*MiB+1))
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if int64(len(content)) > limitMiB*MiB {
		return nil, fmt.Errorf("%s is larger than %d MiB, the limit for such a file: is it the right one?", path, limitMiB)
	}
	return content, nil
}
