package treecopy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

// largeBytes is the size from which even a new file is written under a temporary name. The next run
// can then delete a partial copy at once, instead of keeping it until its replacement is complete.
const largeBytes = 64 << 20

var (
	errIsDirectory = errors.New("the destination has a directory of this name")
	errReplaced    = errors.New("another program replaced it during the copy")
)

func (c *copier) visit(j *job, d *dir, e entry) (*dir, error) {
	if e.Kind == surplusKind {
		if lacks, err := d.lacks(e.Name); !lacks {
			return nil, err
		}
		return c.remove(d, e.Name)
	}
	src, err := openSource(d, e)
	switch {
	case errors.Is(err, unix.ENOENT) && c.Delete && d.single == "":
		return c.remove(d, e.Name)
	case err != nil:
		return nil, inSource(err)
	case c.excludes(d, e.Name, src.Kind() == unix.S_IFDIR):
		src.Close()
		return nil, nil
	}
	if keeps, err := c.keepsVolume(d, d.target(e.Name), src); keeps || err != nil {
		src.Close()
		if err == nil && c.Records == ReplaceRecords {
			err = inDestination(ownrecords.ErrReserved)
		}
		return nil, err
	}
	if c.Pick != nil {
		if skips, err := c.Pick.Skips(d.path(e.Name), src); skips || err != nil {
			src.Close()
			return nil, inSource(err)
		}
	}
	was := c.pastOf(d, e.Name)
	if src.Kind() == unix.S_IFDIR {
		return c.enter(d, e.Name, src, was)
	}
	defer src.Close()
	defer was.base.Close()
	return nil, (&file{copier: c, job: j, dir: d, name: d.target(e.Name), src: src, was: was}).handle()
}

func (f *file) handle() (err error) {
	switch {
	case f.untouched(f.dir, f.was, f.src):
		return nil
	case f.Update != nil && f.pass == 1 && f.src.Nlink > 1 && !f.follows(f.was, f.src):
		// A new link changes the file, so this pass usually meets a name that the destination has for it.
		f.newNames.add(f.src)
		f.retry.Add(f.dir.path(f.name), true)
		return nil
	}
	if f.old, err = f.dir.existing(f.name); err != nil {
		return inDestination(err)
	}
	if err := f.checkMount(f.dir, f.name, f.src, f.old); err != nil {
		f.old.Close()
		return inDestination(err)
	}
	if f.old != nil && f.old.Kind() == unix.S_IFDIR {
		f.old.Close()
		f.old = nil
		if !f.Delete || f.dir.single != "" {
			return errIsDirectory
		}
		if err := f.removeNow(f.ctx, f.dir, f.name); err != nil {
			return err
		}
	}
	defer f.old.Close()
	return f.hardLinks.handle(f.dir, f.name, f.src, f.copy, f.link)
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
	was  past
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
	if f.dir.layout.inOtherPool(layout) {
		f.inOtherPools.Add(1)
	}
	if f.old != nil {
		if kept, err := f.keep(want, layout); kept {
			return new(f.old.ID()), err
		} else if err != nil {
			return nil, err
		}
	}
	var made *node
	var attrErr error
	err = f.place(want.flags, "", func(name string) error {
		dst, err := f.create(name, want)
		if err != nil {
			return err
		}
		made, attrErr = dst, nil
		if layout != "" && layout != f.dir.layout.value {
			attrErr = dst.SetXattr(wire.FileLayoutXattr, layout)
		}
		if f.src.Kind() == unix.S_IFREG {
			err = f.copyData(f.job, f.src, dst)
		}
		if err == nil {
			attrErr = errors.Join(attrErr, f.apply(f.dir, want, dst, true, !f.dir.inherits))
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
	return new(made.ID()), errors.Join(inDestination(attrErr), f.deferFlags(f.dir, f.name, made, want.flags, 0))
}

// keep brings the old file up to date in place, unless it must be replaced.
func (f *file) keep(want attributes, layout string) (kept bool, _ error) {
	if foreign, err := f.mayServeAnother(); foreign || err != nil {
		return false, err
	}
	ranges, usable, err := f.compareContent(layout)
	if !usable || err != nil {
		return false, err
	}
	flags, err := f.flagsOf(f.old)
	if err != nil {
		return false, inDestination(err)
	}
	patches := f.src.Kind() == unix.S_IFREG && (len(ranges) > 0 || f.src.Size != f.old.Size)
	changes, shared := true, f.old.Nlink > 1
	if shared || flags != 0 {
		differs, err := f.compareAttributes(want, f.old)
		if changes = patches || differs != ""; err != nil || changes && shared {
			return false, err
		}
	}
	if free, err := f.kept.claim(f.old, f.src); !free || err != nil {
		return false, err
	}
	if changes {
		if err := f.deferFlags(f.dir, f.name, f.old, want.flags, flags); err != nil {
			return false, err
		}
	}
	if !patches {
		f.unchanged.Add(1)
	} else if err := f.patch(ranges); err != nil {
		return false, err
	} else {
		f.files.Add(1)
	}
	if changes {
		err = f.apply(f.dir, want, f.old, patches, false)
	}
	if f.syncer.needsFsync(f.old) {
		err = errors.Join(err, f.old.Fsync()) // a run that was killed may have left it
	}
	return true, inDestination(err)
}

// compareContent reports whether the old file has the source's content, apart from some ranges and its size.
func (f *file) compareContent(layout string) (_ []snapdiff.Range, usable bool, _ error) {
	if ranges, known := f.changedRanges(); known {
		differs, err := compareLayout(f.old, layout)
		return ranges, differs == "", err
	}
	differs, err := compareQuickly(f.src, f.old, layout)
	if err != nil || differs != "" || f.Update == nil || f.src.Kind() != unix.S_IFREG {
		return nil, differs == "", err
	}
	differs, err = f.compareData(f.job, f.src, f.old)
	return nil, differs == "" && err == nil, nil // copying tells whether the source is at fault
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
	target, err := from.Open(base, unix.O_PATH)
	if err == nil {
		defer target.Close()
		if target.ID() != first.Copy { // the first name's directory may belong to its user by now
			err = errReplaced
		}
	}
	if err != nil {
		return inDestination(nofollow.Wrap("link to "+string(first.Path), err))
	}
	flags, err := f.flagsOf(f.src)
	if err != nil {
		return inSource(err)
	}
	err = f.despiteFlags(target, flags, func() error {
		return f.place(flags, strings.Join(dirs, "/"), func(name string) error {
			return inDestination(nofollow.Call("link to "+string(first.Path), func() error {
				return unix.Linkat(unix.AT_FDCWD, target.ProcPath(), f.dir.dst.FD, name, unix.AT_SYMLINK_FOLLOW)
			}))
		})
	})
	switch {
	case err == nil:
		f.links.Add(1)
	case f.Update != nil && errors.Is(err, unix.EXDEV):
		f.linksNotKept.Add(1)
		_, err = f.copy()
	case f.retry == nil:
		f.Failed.Add(string(first.Path), false) // a later update must meet both names
	}
	return err
}

// place has create make the entry, for a source with these flags. An old entry stays until the new one is
// complete, and is never written to. other is for despiteQuota.
func (f *file) place(flags uint32, other string, create func(name string) error) error {
	parent := f.dir.dst
	attempt := func(name string) error {
		once := func() error { return f.despiteQuota(f.dir, other, func() error { return create(name) }) }
		if f.Update != nil { // its next pass repeats what has failed
			return once()
		}
		return f.crowding.try(f.src.Size, once)
	}
	if f.old == nil && f.src.Size < largeBytes {
		return attempt(f.name)
	}
	temporary, err := f.temporaryName()
	if err != nil {
		return err
	}
	if err := parent.Unlink(temporary); err != nil && !errors.Is(err, unix.ENOENT) {
		return inDestination(err)
	}
	err = attempt(temporary)
	if errors.Is(err, unix.EDQUOT) && f.old != nil && f.Update != nil && f.pass > 1 { // the base has the old one
		if err = inDestination(parent.Unlink(f.name)); err == nil {
			err = attempt(temporary)
		}
	}
	if err != nil {
		return err
	}
	err = f.despiteFlags(f.old, flags, func() error {
		return nofollow.Call("rename", func() error { return unix.Renameat(parent.FD, temporary, parent.FD, f.name) })
	})
	if err != nil {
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
