package differ

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/batchio"
)

// The calls "batch" and "reads" read Len bytes at Off of each path in Arg, below the directory Path. The
// paths are separated by spaces, and a Len of -1 is the rest of a file. Both calls give the same Text.

// pathErrors belong in that text. Any other error fails the call.
var pathErrors = []unix.Errno{unix.ENOENT, unix.EACCES, unix.EISDIR, unix.ENOTDIR, unix.ELOOP}

func (c *call) items() (items []batchio.Item) {
	for _, path := range strings.Fields(c.Arg) {
		items = append(items, batchio.Item{Path: path, Offset: uint64(c.Off), Length: uint64(c.Len)})
	}
	return items
}

// batch acts as a library does. Count is the number of items that the mount did not decline.
func (c *call) batch() error {
	results, err := batchio.Read(c.path(), c.items()...)
	for errors.Is(err, unix.ESTALE) { // a takeover
		results, err = batchio.Read(c.path(), c.items()...)
	}
	if err != nil {
		return err
	}
	for i, it := range c.items() {
		r := results[i]
		if r.Errno == batchio.Declined {
			r = c.readItem(it)
		} else {
			c.Count++
		}
		if err := c.describe(it, r); err != nil {
			return err
		}
	}
	return nil
}

func (c *call) reads() error {
	for _, it := range c.items() {
		if err := c.describe(it, c.readItem(it)); err != nil {
			return err
		}
	}
	return nil
}

func (c *call) readItem(it batchio.Item) (r batchio.Result) {
	f, err := os.Open(c.path() + "/" + it.Path)
	if err == nil {
		r.Data, err = io.ReadAll(io.NewSectionReader(f, int64(it.Offset), int64(min(it.Length, math.MaxInt32))))
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.As(err, &r.Errno) {
		r.Errno = unix.EIO
	}
	return r
}

func (c *call) describe(it batchio.Item, r batchio.Result) error {
	switch {
	case r.Errno == 0:
		c.Text += fmt.Sprintf("%s=%d:%08x ", it.Path, len(r.Data), crc32.ChecksumIEEE(r.Data))
	case slices.Contains(pathErrors, r.Errno):
		c.Text += fmt.Sprintf("%s=%s ", it.Path, unix.ErrnoName(r.Errno))
	default:
		return r.Errno
	}
	return nil
}
