package filetree

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// A directory's quota is in one of these xattrs: the first on a mount, the second on a local file
// system, which has no such quotas.
const (
	QuotaXattr      = "ceph.quota.max_bytes"
	LocalQuotaXattr = "trusted." + QuotaXattr
)

var buffers = sync.Pool{New: func() any { return new([256 << 10]byte) }}

// Read reads the tree at root, which may also be a single file. It follows no symlink. A file whose
// data fails with EIO has that in its entry, and any other error ends the call.
func Read(root string) (Tree, error) {
	buf := buffers.Get().(*[256 << 10]byte)
	defer buffers.Put(buf)
	r := reader{root: root, tree: Tree{}, buf: buf[:]}
	return r.tree, r.walk(".")
}

type reader struct {
	root string
	tree Tree
	buf  []byte
}

func (r reader) walk(name string) error {
	full := path.Join(r.root, name)
	e, err := r.entry(full)
	if err != nil {
		return fmt.Errorf("read %s: %w", full, err)
	}
	r.tree[name] = e
	if !e.IsDir() {
		return nil
	}
	children, err := os.ReadDir(full)
	if err != nil {
		return err
	}
	for _, child := range children {
		if err := r.walk(path.Join(name, child.Name())); err != nil {
			return err
		}
	}
	return nil
}

func (r reader) entry(full string) (e Entry, err error) {
	var st unix.Stat_t
	if err := unix.Lstat(full, &st); err != nil {
		return e, err
	}
	e = Entry{Mode: st.Mode, UID: st.Uid, GID: st.Gid, Ino: st.Ino, Nlink: uint64(st.Nlink)}
	switch {
	case e.IsDir():
		e.Nlink = 0
		e.Quota, err = r.quota(full)
	case e.IsSymlink():
		e.Target, err = os.Readlink(full)
	case e.IsFile():
		e.Data, err = r.data(full, st.Size)
		if errors.Is(err, unix.EIO) {
			e.Errno, err = unix.EIO, nil
		}
	}
	if err != nil {
		return e, err
	}
	e.Xattrs, err = r.xattrs(full)
	return e, err
}

func (r reader) data(full string, size int64) (d Data, err error) {
	f, err := os.Open(full)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	for {
		n, err := f.Read(r.buf)
		d = d.extended(r.buf[:n])
		switch {
		case err == nil:
		case !errors.Is(err, io.EOF):
			return nil, err
		case d.Size() != size:
			return nil, fmt.Errorf("%d bytes can be read, and the size is %d", d.Size(), size)
		default:
			return d, nil
		}
	}
}

func (r reader) quota(dir string) (string, error) {
	for _, name := range []string{QuotaXattr, LocalQuotaXattr} {
		value, err := r.xattr(dir, name)
		absent := errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EOPNOTSUPP) || value == "0"
		if !absent {
			return value, err
		}
	}
	return "", nil
}

// xattrs reads those of the namespace user.
func (r reader) xattrs(full string) (map[string]string, error) {
	n, err := unix.Llistxattr(full, r.buf[:4096])
	if err != nil {
		return nil, err
	}
	values := map[string]string{}
	for name := range strings.SplitSeq(string(r.buf[:n]), "\x00") {
		if !strings.HasPrefix(name, "user.") {
			continue
		}
		if values[name], err = r.xattr(full, name); err != nil {
			return nil, err
		}
	}
	return values, nil
}

func (r reader) xattr(full, name string) (string, error) {
	n, err := unix.Lgetxattr(full, name, r.buf[:4096])
	return string(r.buf[:max(n, 0)]), err
}
