package fuse

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"
)

const (
	// wideBackground leaves room for write-back beside the held page faults of a large host.
	wideBackground = 4096
	// wideFor is how long it lasts after the last need. The usual limit bounds the memory of write-back.
	wideFor = 10 * time.Second
)

// backgroundLimit raises the kernel's limit on background requests during a snapshot. Each thread
// whose page fault is held takes one of them, and write-back needs them too.
type backgroundLimit struct {
	point *mountpoint
	usual int
	log   zerolog.Logger

	mu     sync.Mutex
	narrow *time.Timer // nil while the usual limit applies
	warned bool
}

// Widen implements the client's Widener.
func (b *backgroundLimit) Widen() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.narrow != nil && b.narrow.Stop() {
		b.narrow.Reset(wideFor)
		return
	}
	b.set(wideBackground)
	var timer *time.Timer
	timer = time.AfterFunc(wideFor, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.narrow == timer {
			b.narrow = nil
			b.set(b.usual)
		}
	})
	b.narrow = timer
}

func (b *backgroundLimit) set(limit int) {
	err := writeControl(fmt.Sprintf("%d/max_background", unix.Minor(b.point.dev)), strconv.Itoa(limit))
	if err != nil && !b.warned {
		b.warned = true
		b.log.Info().Err(err).Int("threads", b.usual).
			Msg("cannot raise max_background; a snapshot fails while more threads than that store to mappings")
	}
}

// writeControl writes to a file of fusectl. Root needs no mount of it.
func writeControl(name, text string) error {
	err := os.WriteFile("/sys/fs/fuse/connections/"+name, []byte(text), 0)
	if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	config, err := unix.Fsopen("fusectl", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return fmt.Errorf("open fusectl: %w", err)
	}
	root := -1
	if err = unix.FsconfigCreate(config); err == nil {
		root, err = unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, 0)
	}
	if err == nil {
		err = os.WriteFile(fmt.Sprintf("/proc/self/fd/%d/%s", root, name), []byte(text), 0)
		err = errors.Join(err, unix.Close(root))
	}
	return errors.Join(err, unix.Close(config))
}
