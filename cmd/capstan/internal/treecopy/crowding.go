package treecopy

import (
	"errors"
	"sync"

	"golang.org/x/sys/unix"
)

// crowding keeps a file that is too large for a quota from failing smaller ones. Its partial copy uses
// up the quota until it is removed, so a file that fails meanwhile gets a second attempt alone.
type crowding struct {
	mu sync.RWMutex // each attempt holds it
	// tooLarge is the least size that has failed alone, if any has. Files from that size on are not
	// repeated, or a full quota would make the whole copy serial.
	tooLarge *int64
}

// try runs an attempt to copy a file, which leaves nothing behind if it fails.
func (c *crowding) try(size int64, attempt func() error) error {
	c.mu.RLock()
	err := attempt()
	repeats := errors.Is(err, unix.EDQUOT) && c.mayFit(size)
	c.mu.RUnlock()
	if !repeats {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mayFit(size) {
		return err
	}
	if err = attempt(); errors.Is(err, unix.EDQUOT) {
		c.tooLarge = &size
	}
	return err
}

func (c *crowding) mayFit(size int64) bool { return c.tooLarge == nil || size < *c.tooLarge }
