package treecopy

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAFileThatIsTooLargeFailsNoSmallerOne(t *testing.T) {
	var c crowding
	var full atomic.Bool
	filled, refused, large := make(chan struct{}), make(chan struct{}), make(chan error)
	fill, refuse := sync.OnceFunc(func() { close(filled) }), sync.OnceFunc(func() { close(refused) })
	go func() {
		large <- c.try(1000, func() error {
			full.Store(true)
			fill()
			<-refused
			full.Store(false)
			return unix.EDQUOT
		})
	}()
	<-filled
	small := c.try(1, func() error {
		defer refuse()
		if full.Load() {
			return unix.EDQUOT
		}
		return nil
	})
	if err := <-large; small != nil || !errors.Is(err, unix.EDQUOT) {
		t.Fatalf("the small file gets %v, and the large one %v", small, err)
	}

	attempts := 0
	err := c.try(2000, func() error {
		attempts++
		return unix.EDQUOT
	})
	if attempts != 1 || !errors.Is(err, unix.EDQUOT) {
		t.Errorf("an even larger file gets %v after %d attempts", err, attempts)
	}
}
