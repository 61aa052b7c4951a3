package registry

import (
	"encoding/json"
	"errors"
	"strconv"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/xattr"
)

const (
	maxBookmarks  = 1024
	epochXattr    = "user.s3.epoch"
	positionXattr = "user.s3.position"
)

// Bookmark tells all gateways how far a listing has come. Losing one only makes a page slower.
type Bookmark struct {
	registry *Registry
	path     []string
}

// Position identifies the last page of a listing.
type Position struct {
	Digest string    `json:"digest"`
	Time   time.Time `json:"time"`
}

// Bookmark returns the one for the listings with that hash.
func (r *Registry) Bookmark(hash uint32) Bookmark {
	return Bookmark{r, []string{"listings", strconv.Itoa(int(hash % maxBookmarks))}}
}

// Get returns zero values if the bookmark is not set.
func (b Bookmark) Get() (epoch string, at Position, err error) {
	err = b.registry.in(b.path, false, func(c *vfs.Call, dir *vfs.Node) error {
		d, err := c.Client.Describe(c.K, dir.Ino)
		if position, found := xattr.Get(d.Xattrs, positionXattr); found && json.Unmarshal(position, &at) == nil {
			value, _ := xattr.Get(d.Xattrs, epochXattr)
			epoch = string(value)
		}
		return notFound(err)
	})
	if errors.Is(err, ErrNotFound) {
		return "", Position{}, nil
	}
	return epoch, at, err
}

// Begin sets the epoch and the position.
func (b Bookmark) Begin(epoch string, at Position) error {
	if err := b.set(epochXattr, []byte(epoch)); err != nil {
		return err
	}
	return b.Move(at)
}

// Move sets the position alone, so that it cannot bring an earlier epoch back.
func (b Bookmark) Move(to Position) error {
	value, err := json.Marshal(to)
	if err != nil {
		return err
	}
	return b.set(positionXattr, value)
}

// Clear removes the epoch. It needs no space.
func (b Bookmark) Clear() error {
	err := b.registry.in(b.path, false, func(c *vfs.Call, dir *vfs.Node) error {
		return notFound(c.Client.Removexattr(c.K, dir.Ino, epochXattr))
	})
	if errors.Is(err, ErrNotFound) || errors.Is(err, syscall.ENODATA) {
		return nil
	}
	return err
}

func (b Bookmark) set(name string, value []byte) error {
	return b.registry.in(b.path, true, func(c *vfs.Call, dir *vfs.Node) error {
		return c.Client.Setxattr(c.K, dir.Ino, name, value, 0)
	})
}
