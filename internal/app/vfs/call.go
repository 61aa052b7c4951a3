package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Search is the right to look names up in a directory.
const Search perm.Access = 1

// Call is one operation. The inodes that it finds stay cached until it ends.
type Call struct {
	*Session
	K *client.Caller

	held  []wire.Ino
	links int // followed in the current path
}

// Do runs op, and gives its references back.
func (s *Session) Do(name string, op func(*Call) error) error {
	if !s.admit() {
		return fs.ErrClosed
	}
	defer s.calls.Done()
	c := &Call{Session: s, K: new(s.caller)}
	c.K.Op = name
	defer c.release()
	switch err := op(c); {
	case errors.Is(err, client.ErrClosed):
		return fs.ErrClosed
	case errors.Is(err, client.ErrLost), errors.Is(err, client.ErrObject):
		return fmt.Errorf("%w: %w", syscall.EIO, err)
	default:
		return err
	}
}

// DoPath is Do for an operation that begins with a path. Like the kernel, it starts over if an inode
// was deleted after it was looked up.
func (s *Session) DoPath(name string, op func(*Call) error) (err error) {
	const tries = 8
	for range tries {
		if err = s.Do(name, op); !errors.Is(err, syscall.ESTALE) {
			break
		}
	}
	return err
}

// Hold takes over the reference of an entry that the client has returned. Ino 0 has none.
func (c *Call) Hold(e client.Entry) {
	if e.Ino != 0 {
		c.held = append(c.held, e.Ino)
	}
}

func (c *Call) release() {
	for _, ino := range c.held {
		c.Client.Forget(ino, 1)
	}
}

// Permissions returns the current mode, owner and ACL of ino.
func (c *Call) Permissions(ino wire.Ino) (perm.File, error) { return c.Client.Permissions(c.K, ino) }

// May returns EACCES unless the session has the rights to ino.
func (c *Call) May(ino wire.Ino, want perm.Access) error {
	if c.Creds.Capable(unix.CAP_DAC_OVERRIDE) || want&perm.Write == 0 && c.Creds.Capable(unix.CAP_DAC_READ_SEARCH) {
		return nil
	}
	f, err := c.Permissions(ino)
	if err == nil && !c.Creds.May(want, f) {
		return syscall.EACCES
	}
	return err
}

// MayChange checks the right to add entries to dir.
func (c *Call) MayChange(dir *Node) error { return c.May(dir.Ino, perm.Write|Search) }

// MayRemove checks the right to take ino out of dir.
func (c *Call) MayRemove(dir, ino wire.Ino) error {
	if err := c.May(dir, perm.Write|Search); err != nil || c.Creds.Capable(unix.CAP_FOWNER) {
		return err
	}
	d, err := c.Permissions(dir)
	if err != nil || d.Mode&unix.S_ISVTX == 0 || d.UID == c.Creds.UID {
		return err
	}
	f, err := c.Permissions(ino)
	if err == nil && !c.Creds.Owns(f) {
		return syscall.EPERM
	}
	return err
}

// Accessed records a read by the relatime rule.
func (c *Call) Accessed(ino wire.Ino) {
	if !c.ReadOnly {
		c.Client.Accessed(ino, false)
	}
}

// ReadDir returns the next entries of an open directory without "." and "..", and advances cookie.
// It returns none only at the end.
func (c *Call) ReadDir(dir *client.File, cookie *uint64, limit int) (entries []client.DirEntry, err error) {
	for {
		from := *cookie
		err := c.Client.Readdir(c.K, dir, from, func(e *client.DirEntry) bool {
			*cookie = e.Cookie
			if e.Name != "." && e.Name != ".." {
				entries = append(entries, *e)
			}
			return len(entries) < limit
		})
		if err != nil || len(entries) > 0 || *cookie == from {
			return entries, err
		}
	}
}
