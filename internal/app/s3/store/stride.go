package store

import (
	"encoding/json"
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The stride is the size of an upload's slots. Only a part that is not the last may fix it: part 1,
// or the lower of two. Until then, the staging directory names the part that arrived first.

type arrival struct {
	Number int32 `json:"number"`
	Size   int64 `json:"size"`
}

// stride returns 0 if the size is still unknown.
func (u *Upload) stride(part Part) (int64, error) {
	if stride, err := stagingXattr[int64](u, strideXattr); !errors.Is(err, syscall.ENODATA) {
		return stride, err
	}
	lower := arrival{part.Number, part.Size}
	if part.Number > 1 {
		first, err := propose(u, firstXattr, lower)
		switch {
		case err != nil:
			return 0, err
		case first.Number == part.Number && part.Size >= MinPartBytes:
			return u.awaitStride()
		case first.Number < part.Number:
			lower = first
		}
	}
	if lower.Size < MinPartBytes {
		return 0, nil
	}
	return propose(u, strideXattr, lower.Size)
}

// awaitStride gives the parts that a client sends in parallel some time to arrive.
func (u *Upload) awaitStride() (int64, error) {
	const patience, pause = 500 * time.Millisecond, 10 * time.Millisecond
	for range patience / pause {
		time.Sleep(pause)
		if stride, err := stagingXattr[int64](u, strideXattr); !errors.Is(err, syscall.ENODATA) {
			return stride, err
		}
	}
	return 0, nil
}

// propose sets an xattr of the staging directory unless it exists, and returns its value.
func propose[T any](u *Upload, name string, value T) (T, error) {
	if err := setXattr(u.b, u.staging.Ino, name, value, unix.XATTR_CREATE); !errors.Is(err, syscall.EEXIST) {
		return value, err
	}
	return stagingXattr[T](u, name)
}

func stagingXattr[T any](u *Upload, name string) (value T, _ error) {
	encoded, err := u.b.c.Client.Getxattr(u.b.c.K, u.staging.Ino, name)
	if err != nil {
		return value, err
	}
	err = json.Unmarshal(encoded, &value)
	return value, err
}
