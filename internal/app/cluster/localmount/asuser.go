package localmount

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// A control socket answers only the user who runs the mount, and is not there in a container. Everybody else
// asks through the mount itself.

// LossAdvice follows the error of a sync after a loss.
const LossAdvice = "`capstan lost` lists the losses, and `capstan lost --accept` ends this error"

var errNotSynced = fmt.Errorf("%w: some changes are not durable yet, or were lost; %s", unix.EIO, LossAdvice)

// Synced is the result of Sync.
type Synced struct {
	Mountpoint string  `json:"mountpoint"`
	Millis     float64 `json:"ms"`
}

// HasControlSocket reports whether the caller can reach that of the mount.
func (m *Info) HasControlSocket() bool {
	_, err := os.Stat(ControlSocket(m.Dev))
	return err == nil
}

// ReadJSON decodes a virtual xattr of package userxattr.
func ReadJSON[T any](path, xattr string) (value T, _ error) {
	text := make([]byte, wire.MaxXattrValue)
	var n int
	err := nofollow.Call(path, func() (err error) {
		n, err = unix.Getxattr(path, xattr, text)
		return err
	})
	if errors.Is(err, unix.ENODATA) {
		return value, errors.New("the mount is older than version 0.4.0, and answers only the user who has started it, on its host")
	} else if err != nil {
		return value, err
	}
	err = json.Unmarshal(text[:n], &value)
	return value, err
}

func (m *Info) syncThrough(path string) (json.RawMessage, error) {
	began := time.Now()
	if _, err := ReadJSON[int](path, userxattr.Sync); errors.Is(err, unix.EIO) {
		return nil, errNotSynced
	} else if err != nil {
		return nil, err
	}
	return json.Marshal(Synced{Mountpoint: m.Point, Millis: float64(time.Since(began).Microseconds()) / 1000})
}
