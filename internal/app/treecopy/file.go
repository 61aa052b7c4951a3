package treecopy

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// largeBytes is the size from which even a new file is written under a temporary name. The next run
// can then delete a partial copy at once, instead of keeping it until its replacement is complete.
const largeBytes = 64 << 20

var (
	errIsDirectory = errors.New("the destination has a directory of this name")
	errReplaced    = errors.New("another program replaced it during the copy")
)

func (c *copier) visit(j *job, d *dir, e entry) (*dir, error) {
	src, err := openSource(d, e)
	if err != nil {
		return nil, inSource(err)
	}
	if src.Kind() == unix.S_IFDIR {
		sub, err := c.enter(d, e.Name, src)
		if sub == nil {
			src.Close()
		}
		return sub, err
	}
	defer src.Close()
	f := file{copier: c, job: j, dir: d, name: e.Name, src: src}
	if f.old, err = d.existing(e.Name); err != nil {
		return nil, inDestination(err)
	}
	if f.old != nil {
		defer f.old.Close()
		if f.old.Kind() == unix.S_IFDIR {
			return nil, errIsDirectory
		}
	}
	return nil, c.hardLinks.handle(d, e.Name, src, f.copy, f.link)
}

// openSource opens a file for reading at once if it is sure to be copied. If that fails, as under
// another program's lease, makeReadable will try again.
func openSource(d *dir, e entry) (*node, error) {
	if e.Kind == unix.S_IFREG && d.fresh {
		n, err := d.src.Open(e.Name, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOATIME)
		if err == nil {
			return n, nil
		}
	}
	return d.src.Open(e.Name, unix.O_PATH)
}

// file is the work on one entry that is not a directory.
type file struct {
	*copier
	job  *job
	dir  *dir
	name string
	src  *node
	old  *node // what the destination has under the name, if anything
}

// copy returns the inode that has the source's content, if there is one, even with an error about its
// attributes.
func (f *file) copy() (*inodeID, error) {
	want, err := f.wanted(f.src)
	if err != nil {
		return nil, err
	}
	layout, err := f.fileLayout(f.dir, f.src)
	if err != nil {
		return nil, err
	}
	if f.old != nil {
		if differs, err := compareQuickly(f.src, f.old, layout); err != nil {
			return nil, err
		} else if differs == "" {
			f.unchanged.Add(1)
			if err = f.apply(want, f.old, false, false); f.syncer.needsFsync(f.old) {
				err = errors.Join(err, f.old.Fsync()) // a run that was killed may have left it
			}
			return new(f.old.ID()), inDestination(err)
		}
	}
	var id inodeID
	var attrErr error
	err = f.place(func(name string) error {
		dst, err := f.create(name, want)
		if err != nil {
			return err
		}
		id = dst.ID()
		if layout != "" && layout != f.dir.layout.value {
			attrErr = dst.SetXattr(fileLayoutXattr, layout)
		}
		if f.src.Kind() == unix.S_IFREG {
			err = f.copyData(f.job, f.src, dst)
		}
		if err == nil {
			attrErr = errors.Join(attrErr, f.apply(want, dst, true, !f.dir.inherits))
			if f.syncer.needsFsync(dst) {
				err = inDestination(dst.Fsync())
			}
		}
		// NFS reports the errors of writes here.
		if err = errors.Join(err, inDestination(nofollow.Wrap("close", unix.Close(dst.FD)))); err != nil {
			return errors.Join(err, inDestination(f.dir.dst.Unlink(name)))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	f.files.Add(1)
	return &id, inDestination(attrErr)
}

// create makes an empty inode of the source's type.
func (f *file) create(name string, want attributes) (*node, error) {
	perm := uint32(unix.S_IRUSR | unix.S_IWUSR)
	if f.dir.fresh && len(want.xattrs) == 0 { // nobody else can reach it yet, and this may save a chmod
		perm = f.src.Perm() & 0o777
	}
	parent := f.dir.dst
	var err error
	switch f.src.Kind() {
	case unix.S_IFREG:
		if err := f.src.MakeReadable(); err != nil {
			return nil, inSource(err)
		}
		dst, err := nofollow.OpenAt(parent.FD, name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, perm)
		return dst, inDestination(err)
	case unix.S_IFLNK:
		var target string
		if target, err = f.src.Readlink(); err != nil {
			return nil, inSource(err)
		}
		err = nofollow.Call("symlink", func() error { return unix.Symlinkat(target, parent.FD, name) })
	default:
		err = nofollow.Call("mknod", func() error { return unix.Mknodat(parent.FD, name, f.src.Kind()|perm, int(f.src.Rdev)) })
	}
	if err != nil {
		return nil, inDestination(err)
	}
	dst, err := parent.Open(name, unix.O_PATH)
	if err == nil && (dst.Kind() != f.src.Kind() || dst.Nlink > 1) {
		dst.Close()
		return nil, inDestination(errReplaced)
	}
	return dst, inDestination(err)
}

// link makes the entry another name of a file that has been copied.
func (f *file) link(first firstName) error {
	if f.old != nil && f.old.ID() == first.Copy {
		f.unchanged.Add(1)
		return nil
	}
	dirs, base := first.split()
	from, err := f.dir.openDestination(dirs)
	if err != nil {
		return inDestination(nofollow.Wrap("link to "+string(first.Path), err))
	}
	defer from.Close()
	err = f.place(func(name string) error {
		parent := f.dir.dst
		if err := nofollow.Call("link to "+string(first.Path), func() error { return unix.Linkat(from.FD, base, parent.FD, name, 0) }); err != nil {
			return inDestination(err)
		}
		// The first name's directory may belong to its user by now.
		st, err := parent.StatEntry(name)
		if err == nil && (inodeID{Dev: st.Dev, Ino: st.Ino}) != first.Copy {
			err = errors.Join(nofollow.Wrap("link to "+string(first.Path), errReplaced), parent.Unlink(name))
		}
		return inDestination(err)
	})
	if err == nil {
		f.links.Add(1)
	}
	return err
}

// place has create make the entry. An old entry stays until the new one is complete, and is never
// written to, since it may have other names.
func (f *file) place(create func(name string) error) error {
	f.dir.quota.lift()
	if f.old == nil && f.src.Size < largeBytes {
		return create(f.name)
	}
	parent := f.dir.dst
	temporary, err := f.temporaryName()
	if err != nil {
		return err
	}
	if err := parent.Unlink(temporary); err != nil && !errors.Is(err, unix.ENOENT) {
		return inDestination(err)
	}
	if err := create(temporary); err != nil {
		return err
	}
	if err := nofollow.Call("rename", func() error { return unix.Renameat(parent.FD, temporary, parent.FD, f.name) }); err != nil {
		return inDestination(errors.Join(err, parent.Unlink(temporary)))
	}
	return nil
}

// temporaryName is the same in every run, so that the next one removes what this one leaves. It is
// never a name that the source has.
func (f *file) temporaryName() (string, error) {
	for name := f.name; ; {
		name = temporaryFor(name)
		if _, err := f.dir.src.StatEntry(name); errors.Is(err, unix.ENOENT) {
			return name, nil
		} else if err != nil {
			return "", inSource(err)
		}
	}
}

func temporaryFor(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf(".capstan-copy.%x", sum[:12])
}
