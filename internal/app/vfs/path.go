package vfs

import (
	"errors"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Linux's limits.
const (
	maxLinks     = 40
	maxPathBytes = 4095
)

// Node is an inode that a call has reached.
type Node struct {
	Ino    wire.Ino
	Type   uint32 // the S_IFMT bits
	parent *Node
}

// NewRoot returns a directory above which ".." does not lead.
func NewRoot(ino wire.Ino) *Node {
	n := &Node{Ino: ino, Type: syscall.S_IFDIR}
	n.parent = n
	return n
}

// IsDir reports whether n is a directory.
func (n *Node) IsDir() bool { return n.Type == syscall.S_IFDIR }

// IsLink reports whether n is a symbolic link.
func (n *Node) IsLink() bool { return n.Type == syscall.S_IFLNK }

// Parent returns the directory through which n was reached. A root is its own parent.
func (n *Node) Parent() *Node { return n.parent }

// Contains reports whether dir was reached through n, or is n.
func (n *Node) Contains(dir *Node) bool {
	for dir.Ino != n.Ino && dir.parent != dir {
		dir = dir.parent
	}
	return dir.Ino == n.Ino
}

// Place is the last component of a path, which need not exist.
type Place struct {
	Dir   *Node
	Name  string // empty for the root
	Slash bool   // it is followed by a slash
}

// Ordinary reports whether the name can be created and removed.
func (p Place) Ordinary() bool { return p.Name != "" && p.Name != "." && p.Name != ".." }

// CheckPath refuses what no system call takes as a path.
func CheckPath(path string) error {
	switch {
	case strings.ContainsRune(path, 0):
		return syscall.EINVAL
	case path == "":
		return syscall.ENOENT
	case len(path) > maxPathBytes:
		return syscall.ENAMETOOLONG
	}
	return nil
}

// Root is the root of the session.
func (s *Session) Root() *Node { return s.root }

// Root is where the paths of the call start.
func (c *Call) Root() *Node { return c.root }

// Confine makes paths start at dir. Those that would leave it, by ".." or by being absolute, fail with
// EXDEV, as with RESOLVE_BENEATH of openat2(2).
func (c *Call) Confine(dir *Node) { c.root, c.confined = NewRoot(dir.Ino), true }

// ResolveDir returns the directory at path. It fails with ELOOP at any symbolic link.
func (c *Call) ResolveDir(path string) (*Node, error) {
	dir := c.root
	for name := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' }) {
		if err := c.May(dir.Ino, Search); err != nil {
			return nil, err
		}
		next, err := c.Existing(Place{Dir: dir, Name: name})
		switch {
		case err != nil:
			return nil, err
		case next.IsLink():
			return nil, syscall.ELOOP
		case !next.IsDir():
			return nil, syscall.ENOTDIR
		}
		dir = next
	}
	return dir, nil
}

// ResolveAt returns the inode that p leads to, following symbolic links.
func (c *Call) ResolveAt(p Place) (*Node, error) { return c.resolve(p, true) }

// Locate resolves all but the last component of path. A relative path starts at the root too.
func (c *Call) Locate(path string) (Place, error) {
	if err := CheckPath(path); err != nil {
		return Place{}, err
	}
	c.links = 0
	return c.walk(c.root, path)
}

// Resolve returns the inode of path. follow says whether that may not be a symbolic link.
func (c *Call) Resolve(path string, follow bool) (*Node, error) {
	p, err := c.Locate(path)
	if err != nil {
		return nil, err
	}
	return c.resolve(p, follow)
}

func (c *Call) walk(dir *Node, path string) (Place, error) {
	if strings.HasPrefix(path, "/") {
		if c.confined {
			return Place{}, syscall.EXDEV
		}
		dir = c.root
	}
	for path = strings.TrimLeft(path, "/"); path != ""; {
		if err := c.May(dir.Ino, Search); err != nil {
			return Place{}, err
		}
		name, rest, slash := strings.Cut(path, "/")
		p := Place{Dir: dir, Name: name, Slash: slash}
		if path = strings.TrimLeft(rest, "/"); path == "" {
			return p, nil
		}
		var err error
		if dir, err = c.resolve(p, true); err != nil {
			return Place{}, err
		}
	}
	return Place{Dir: dir}, nil
}

func (c *Call) resolve(p Place, follow bool) (*Node, error) {
	for {
		n, err := c.Existing(p)
		switch {
		case err != nil:
			return nil, err
		case n.IsLink() && (follow || p.Slash):
			if p, err = c.Follow(p, n); err != nil {
				return nil, err
			}
		case p.Slash && !n.IsDir():
			return nil, syscall.ENOTDIR
		default:
			return n, nil
		}
	}
}

// Existing returns what is at p, without following it.
func (c *Call) Existing(p Place) (*Node, error) {
	switch p.Name {
	case "", ".":
		return p.Dir, nil
	case "..":
		if c.confined && p.Dir.parent == p.Dir {
			return nil, syscall.EXDEV
		}
		return p.Dir.parent, nil
	}
	if c.Hides(p) {
		return nil, syscall.EACCES
	}
	e, err := c.Client.Lookup(c.K, p.Dir.Ino, p.Name)
	if err != nil {
		return nil, err
	}
	c.Hold(e)
	return &Node{Ino: e.Ino, Type: e.Attr.Mode & syscall.S_IFMT, parent: p.Dir}, nil
}

// Lookup is Existing, but returns nil if nothing is there.
func (c *Call) Lookup(p Place) (*Node, error) {
	n, err := c.Existing(p)
	if errors.Is(err, syscall.ENOENT) {
		return nil, nil
	}
	return n, err
}

// Follow returns the place that link, which is at p, points to.
func (c *Call) Follow(p Place, link *Node) (Place, error) {
	if c.links++; c.links > maxLinks {
		return Place{}, syscall.ELOOP
	}
	if err := c.CheckPlanted(link); err != nil {
		return Place{}, err
	}
	target, err := c.Readlink(link)
	if err != nil {
		return Place{}, err
	}
	next, err := c.walk(p.Dir, target)
	next.Slash = next.Slash || p.Slash
	return next, err
}

// Readlink returns the target of a symbolic link.
func (c *Call) Readlink(link *Node) (string, error) {
	c.Accessed(link.Ino)
	return c.Client.Readlink(c.K, link.Ino)
}

// CheckPlanted applies the host's fs.protected_* settings to what is in a sticky directory.
func (c *Call) CheckPlanted(n *Node) error {
	dir, err := c.Permissions(n.parent.Ino)
	if err != nil || dir.Mode&syscall.S_ISVTX == 0 {
		return err
	}
	f, err := c.Permissions(n.Ino)
	if err == nil && perm.Planted(c.Creds.UID, dir, f, perm.Protection) {
		return syscall.EACCES
	}
	return err
}

// CheckLinkable applies the host's fs.protected_hardlinks.
func (c *Call) CheckLinkable(n *Node) error {
	f, err := c.Permissions(n.Ino)
	if err == nil && !c.Creds.MayLink(f) && perm.Protection("hardlinks") != 0 {
		return syscall.EPERM
	}
	return err
}
