// Package pathread resolves a path, checks permissions and reads a file in one operation, for the items
// of a batch; see docs/internals/data.md.
//
// The kernel hears of none of it, so this package takes no kernel references and gives no timeouts. It
// handles only the plain case, and declines whatever the kernel might decide otherwise.
package pathread

import (
	"cmp"
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/namespace"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/client/internal/snapview"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// ErrDeclined says that the file must be opened and read in the usual way.
var ErrDeclined = errors.New("client: not a plain read")

// maxLinks is how many symbolic links one request follows.
const maxLinks = 8

// Request names a range of a file.
type Request struct {
	Dir            wire.Ino // the kernel has a reference to it
	Names          []string // from Dir to the file, without "." and ".."
	Offset, Length uint64   // Offset is below 2^63
	Creds          *perm.Creds

	Atime, StrictAtime bool // whether the read is recorded; also if the relatime rule would not
	// Reserve reports whether the result may have n bytes. It must not wait.
	Reserve func(n uint64) bool
	// Follow returns names with the symbolic link names[at] replaced by its target, or nil to decline.
	// Without it, all links are declined.
	Follow func(names []string, at int, target string) []string
}

// Reader serves the requests of one client.
type Reader struct {
	Names   *namespace.Namespace
	Snaps   *snapview.View
	Samples *Samples
}

// linkError ends a walk at a symbolic link that may be followed.
type linkError struct {
	at     int // among the names
	target string
}

func (e *linkError) Error() string { return "a symbolic link to " + e.target }

// linkIn returns the error for a link in dir. Where fs.protected_symlinks may apply, the kernel decides.
func linkIn(dir perm.File, at int, target string) error {
	const public = syscall.S_ISVTX | syscall.S_IWOTH
	if dir.Mode&public == public {
		return ErrDeclined
	}
	return &linkError{at, target}
}

func isLink(mode uint32) bool { return mode&syscall.S_IFMT == syscall.S_IFLNK }

// Read returns what open, pread and close would return (BR1).
func (r *Reader) Read(o *op.Op, q *Request) ([]byte, error) {
	mark := o.Mark()
	names := q.Names
	for range maxLinks + 1 {
		data, err := r.readNames(o, q, names)
		var link *linkError
		if !errors.As(err, &link) {
			return data, err
		}
		if q.Follow == nil {
			break
		}
		o.Unlock(mark)
		names = q.Follow(names, link.at, link.target)
	}
	return nil, ErrDeclined
}

func (r *Reader) readNames(o *op.Op, q *Request, names []string) ([]byte, error) {
	switch {
	case len(names) == 0 || slices.Contains(names, wire.SnapDirName):
		return nil, ErrDeclined
	case snapio.InSnapshot(q.Dir):
		return r.readSnapshot(o, q, names)
	}
	r.Names.Walk.WillRead()
	in, err := r.resolve(o, q, names)
	if err != nil {
		return nil, err
	}
	defer in.Unref()
	return r.readLive(o, q, in)
}

// resolve returns the last inode of the path, locked and referenced. It holds one directory at a time.
func (r *Reader) resolve(o *op.Op, q *Request, names []string) (*inode.Inode, error) {
	mark := o.Mark()
	in, err := r.Names.Inodes.Named(o, q.Dir)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		dir := in
		f, err := r.Names.Permit.File(o, dir)
		if err = cmp.Or(err, q.allows(f, syscall.S_IFDIR, perm.Exec)); err == nil {
			in, err = r.Names.Find(o, dir, name)
		}
		dir.Unref()
		if err != nil {
			return nil, err
		}
		o.Unlock(mark)
		in.Lock(o)
		if isLink(in.Attr.Mode) {
			target, err := r.readLink(o, q, in)
			in.Unref()
			return nil, cmp.Or(err, linkIn(f, i, target))
		}
	}
	return in, nil
}

func (r *Reader) readLink(o *op.Op, q *Request, in *inode.Inode) (string, error) {
	if in.Target == "" {
		if err := r.Names.Requests.Fetch(o, in, wire.MaskAuth); err != nil {
			return "", err
		}
	}
	if q.Atime {
		r.Names.Atimes.Accessed(in, q.StrictAtime)
	}
	return in.Target, nil
}

// allows checks the type of an inode and the caller's rights (BR2). A denial is left to the kernel,
// which knows of more ways to be allowed.
func (q *Request) allows(f perm.File, kind uint32, want perm.Access) error {
	if f.Mode&syscall.S_IFMT != kind || !q.Creds.May(want, f) {
		return ErrDeclined
	}
	return nil
}

func (r *Reader) readLive(o *op.Op, q *Request, in *inode.Inode) ([]byte, error) {
	f, err := r.Names.Permit.File(o, in)
	if err = cmp.Or(err, q.allows(f, syscall.S_IFREG, perm.Read)); err != nil {
		return nil, err
	}
	files, first := r.Names.Files, in.NeverOpened()
	h, err := files.Open(o, in, syscall.O_RDONLY, false)
	if err != nil {
		return nil, err
	}
	defer files.Release(h)
	if first {
		r.Names.Walk.OpenedInBatch(o, in)
	}
	if err := r.Names.Requests.Refresh(o, in, wire.MaskFile); err != nil {
		return nil, err
	}
	if in.Mapping != nil { // the kernel may have dirty pages
		return nil, ErrDeclined
	}
	data, err := r.readOpen(o, q, h)
	if err == nil && q.Atime {
		r.Names.Atimes.Accessed(in, q.StrictAtime)
	}
	return data, err
}

// readOpen reserves room by the cached size. It asks for one byte more, so that a file that has grown
// meanwhile is declined and not cut short.
func (r *Reader) readOpen(o *op.Op, q *Request, h *inode.Handle) ([]byte, error) {
	in := h.Inode
	size := in.Attr.Size
	expected := min(q.Length, size-min(q.Offset, size))
	if !q.Reserve(expected) {
		return nil, ErrDeclined
	} else if q.Length == 0 {
		return nil, nil
	}
	files := r.Names.Files
	key := sampleKey{in.Ino, in.ContentVersion(), extent.Between(q.Offset, q.Offset+expected)}
	cacheable := key.version != 0 && expected > 0 && !in.Inline.Active()
	if cacheable {
		if data := r.Samples.get(key, files.Env.Now()); data != nil {
			files.Usage.Moved(in, usage.ActorOf(o), len(data), 0)
			return data, nil
		}
	}
	data, err := files.Read(o, h, extent.Between(q.Offset, q.Offset+min(q.Length, expected+1)), false)
	if uint64(len(data)) > expected {
		return nil, ErrDeclined
	}
	if cacheable && uint64(len(data)) == expected && in.ContentVersion() == key.version {
		r.Samples.put(key, data, files.Env.Now())
	}
	return data, err
}

func (r *Reader) readSnapshot(o *op.Op, q *Request, names []string) ([]byte, error) {
	mark, ino := o.Mark(), q.Dir
	for i, name := range names {
		f, err := r.Snaps.Permissions(o, ino)
		if err = cmp.Or(err, q.allows(f, syscall.S_IFDIR, perm.Exec)); err != nil {
			return nil, err
		}
		e, err := r.Snaps.Lookup(o, ino, name)
		if err != nil {
			return nil, err
		}
		defer r.Snaps.Count(e.Ino, 0, 1)
		ino = e.Ino
		o.Unlock(mark)
		if isLink(e.Attr.Mode) {
			st, err := r.Snaps.Stat(o, ino)
			return nil, cmp.Or(err, linkIn(f, i, st.Target))
		}
	}
	f, err := r.Snaps.Permissions(o, ino)
	if err = cmp.Or(err, q.allows(f, syscall.S_IFREG, perm.Read)); err != nil {
		return nil, err
	}
	h, err := r.Snaps.Open(o, ino, syscall.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer r.Snaps.Release(o, h)
	return snapview.Use(r.Snaps, o, h, func() ([]byte, error) { return r.readOpen(o, q, &h.Handle) })
}
