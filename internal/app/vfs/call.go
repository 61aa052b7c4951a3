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
	K     *client.Caller
	Creds perm.Creds // with which it acts

	root     *Node
	confined bool // a path that leaves root fails
	held     []wire.Ino
	links    int // followed in the current path

	hidesRecords bool
}

// Do runs op with the credentials of the session, and gives its references back.
func (s *Session) Do(name string, op func(*Call) error) error {
	c, err := s.begin(name, s.caller, s.Creds)
	if err != nil {
		return err
	}
	defer c.End()
	switch err := op(c); {
	case errors.Is(err, client.ErrClosed):
		return fs.ErrClosed
	case errors.Is(err, client.ErrLost), errors.Is(err, client.ErrObject):
		return fmt.Errorf("%w: %w", syscall.EIO, err)
	default:
		return err
	}
}

// BeginAs begins a call for another user, as a server does. End must follow.
func (s *Session) BeginAs(name string, creds perm.Creds) (*Call, error) {
	return s.begin(name, client.Caller{UID: creds.UID, GID: creds.GID, PID: s.caller.PID, Serves: true}, creds)
}

func (s *Session) begin(name string, k client.Caller, creds perm.Creds) (*Call, error) {
	if !s.admit() {
		return nil, fs.ErrClosed
	}
	k.Op = name
	return &Call{Session: s, K: &k, Creds: creds, root: s.root}, nil
}

// End gives the references of a call back.
func (c *Call) End() {
	c.release()
	c.calls.Done()
}

// Step runs op as a part of c that gives its own references back. Steps may run concurrently.
func (c *Call) Step(op func(*Call) error) error {
	step := &Call{Session: c.Session, K: new(*c.K), Creds: c.Creds, root: c.root, confined: c.confined, hidesRecords: c.hidesRecords}
	defer step.release()
	return op(step)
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

// May returns EACCES unless the caller has the rights to ino.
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
	if err := c.checkNoRecord(dir, ino); err != nil {
		return err
	}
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

// EachEntry calls visit for the entries of a directory, in its order. It checks no permission.
func (c *Call) EachEntry(dir wire.Ino, visit func(client.DirEntry)) error {
	const entriesAtOnce = 4096
	handle, err := c.Client.Open(c.K, dir, syscall.O_RDONLY, false)
	if err != nil {
		return err
	}
	defer c.Client.Release(handle)
	for cookie := uint64(0); ; {
		entries, err := c.ReadDir(handle, &cookie, entriesAtOnce)
		if err != nil || len(entries) == 0 {
			return err
		}
		for _, e := range entries {
			visit(e)
		}
	}
}
