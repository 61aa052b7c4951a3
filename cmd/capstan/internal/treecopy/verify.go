package treecopy

import (
	"bytes"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

const timeDiffers = "modification time"

// compareQuickly names what shows, without reading data, that dst does not have the content of src.
func compareQuickly(src, dst *node, layout string) (differs string, err error) {
	if src.Kind() == dst.Kind() && dst.Nlink > src.Nlink { // it may stand for files that are separate in the source
		return "number of links", nil
	}
	if differs, err := compareStats(src, dst); differs != "" || err != nil || src.Kind() != unix.S_IFREG {
		return differs, err
	}
	return compareLayout(dst, layout)
}

func compareStats(src, dst *node) (differs string, err error) {
	switch {
	case src.Kind() != dst.Kind():
		return "type", nil
	case src.Kind() == unix.S_IFLNK:
		want, srcErr := src.Readlink()
		have, dstErr := dst.Readlink()
		if want != have {
			differs = "target"
		}
		return differs, errors.Join(inSource(srcErr), inDestination(dstErr))
	case src.Kind() != unix.S_IFREG && src.Rdev != dst.Rdev:
		return "device number", nil
	case src.Kind() != unix.S_IFREG:
		return "", nil
	case src.Size != dst.Size:
		return "size", nil
	case !sameTime(src.Mtim, dst.Mtim):
		return timeDiffers, nil
	}
	return "", nil
}

// compareLayout leaves the pool out, since `capstan migrate` may have moved either file.
func compareLayout(dst *node, layout string) (differs string, err error) {
	if layout == "" {
		return "", nil
	}
	have, _, err := dst.GetXattr(wire.FileLayoutXattr)
	if stripingOf(have) != stripingOf(layout) {
		differs = "layout"
	}
	return differs, inDestination(err)
}

var errSurplus = errors.New("verify: the source has no such entry")

// verifier is the last walk. It changes nothing.
type verifier struct {
	*run
	hardLinks hardLinks
}

func (v *verifier) verifyTree() error {
	root, err := v.openTop()
	if err != nil {
		return err
	}
	defer root.src.Close()
	if root.single == "" {
		v.check(root, "", v.verifyDir(root))
	}
	walk(v.run, v, root)
	return errors.Join(v.ctx.Err(), v.hardLinks.firsts.close())
}

func (v *verifier) visit(j *job, d *dir, e entry) (sub *dir, err error) {
	if e.Kind == surplusKind {
		return v.findSurplus(d, e.Name)
	}
	src, err := d.src.Open(e.Name, unix.O_PATH)
	if err != nil {
		return nil, v.conclude("", inSource(err))
	}
	if v.excludes(d, e.Name, src.Kind() == unix.S_IFDIR) {
		src.Close()
		return nil, nil
	}
	dst, err := d.dst.Open(d.target(e.Name), unix.O_PATH)
	if err != nil {
		src.Close()
		return nil, v.conclude("", inDestination(err))
	}
	defer func() {
		if sub == nil {
			src.Close()
			dst.Close()
		}
	}()
	if src.Kind() != unix.S_IFDIR || dst.Kind() != unix.S_IFDIR {
		return nil, v.hardLinks.handle(d, e.Name, src,
			func() (*inodeID, error) { return new(dst.ID()), v.conclude(v.compareFile(j, d, src, dst)) },
			func(first firstName) error {
				if dst.ID() != first.Copy {
					return fmt.Errorf("verify: the copy is not a hard link to %q", first.Path)
				}
				return v.conclude("", nil)
			})
	}
	sub = &dir{parent: d, name: e.Name, src: src, dst: dst}
	if v.roots.overlap(sub) {
		return nil, v.conclude("", errOverlap)
	}
	if err := src.MakeReadable(); err != nil {
		return nil, v.conclude("", inSource(err))
	}
	return sub, v.verifyDir(sub)
}

func (v *verifier) verifyDir(d *dir) error {
	err := v.conclude(v.compareDir(d))
	if v.Delete {
		err = errors.Join(err, d.listSurplus())
	}
	return err
}

// findSurplus checks an entry of the destination. A directory that the source lacks may stay for the
// sake of excluded entries, so it is walked.
func (v *verifier) findSurplus(d *dir, name string) (*dir, error) {
	if lacks, err := d.lacks(name); !lacks {
		return nil, err
	}
	old, sub, err := v.openSurplus(d, name)
	if old != nil && sub == nil {
		old.Close()
		return nil, errSurplus
	}
	return sub, err
}

func (*verifier) leave(d *dir) error {
	if d.src == nil && !d.stays.Load() {
		return errSurplus
	}
	return nil
}

func (v *verifier) conclude(differs string, err error) error {
	switch {
	case err != nil:
		return nofollow.Wrap("verify", err)
	case differs != "":
		return fmt.Errorf("verify: the copy differs in its %s", differs)
	}
	v.verified.Add(1)
	return nil
}

func (v *verifier) compareDir(d *dir) (differs string, err error) {
	v.findVirtualXattrs(d)
	if d.virtual {
		layout, err := v.findDirLayout(d)
		if err != nil {
			return "", err
		}
		if differs, err := layout.differs(d); differs || err != nil {
			return "layout", err
		}
		if want, have, err := v.findQuota(d); err != nil || !want.Equal(have) {
			return "quota", err
		}
	}
	return v.compareInodes(d.src, d.dst)
}

func (v *verifier) compareFile(j *job, d *dir, src, dst *node) (differs string, err error) {
	layout, err := v.fileLayout(d, src)
	if err == nil {
		differs, err = compareQuickly(src, dst, layout)
	}
	if err == nil && differs == "" && src.Kind() == unix.S_IFREG && src.Size > 0 {
		differs, err = v.compareData(j, src, dst)
	}
	if err != nil || differs != "" {
		return differs, err
	}
	return v.compareInodes(src, dst)
}

func (r *run) compareInodes(src, dst *node) (differs string, err error) {
	want, err := r.wanted(src)
	if err != nil {
		return "", err
	}
	return r.compareAttributes(want, dst)
}

func (r *run) compareAttributes(want attributes, dst *node) (differs string, err error) {
	src := want.node
	have, err := r.xattrsOf(dst)
	flags, flagsErr := r.flagsOf(dst)
	switch changed := changedXattrs(want.xattrs, have); {
	case err != nil || flagsErr != nil:
		return "", inDestination(errors.Join(err, flagsErr))
	case want.flags != flags && (want.flags != 0 || r.Delete):
		return "flags", nil
	case r.uid == 0 && (src.Uid != dst.Uid || src.Gid != dst.Gid):
		return "owner", nil
	case len(changed) > 0:
		return fmt.Sprintf("xattrs %q", changed), nil
	case src.Kind() != unix.S_IFLNK && dst.Perm() != want.permFor(dst):
		return "mode", nil
	case !sameTime(src.Mtim, dst.Mtim):
		return timeDiffers, nil
	}
	return "", nil
}

// compareData skips the ranges that are holes in both files.
func (r *run) compareData(j *job, src, dst *node) (differs string, err error) {
	if err := errors.Join(inSource(src.MakeReadable()), inDestination(dst.MakeReadable())); err != nil {
		return "", err
	}
	// Read what was stored, and not what this host remembers having written.
	if err := nofollow.Call("fadvise", func() error { return unix.Fadvise(dst.FD, 0, 0, unix.FADV_DONTNEED) }); err != nil {
		return "", inDestination(err)
	}
	var srcFrom, srcTo, dstFrom, dstTo int64
	for offset := int64(0); ; offset += chunkBytes {
		var srcErr, dstErr error
		if offset >= srcTo && offset < src.Size {
			srcFrom, srcTo, srcErr = src.NextData(offset)
		}
		if offset >= dstTo && offset < src.Size {
			dstFrom, dstTo, dstErr = dst.NextData(offset)
		}
		offset = max(offset, min(srcFrom, dstFrom))
		if err := errors.Join(r.ctx.Err(), inSource(srcErr), inDestination(dstErr)); err != nil || offset >= src.Size {
			return "", err
		}
		size := min(chunkBytes, src.Size-offset)
		want, have := j.buffer(0)[:size], j.buffer(1)[:size]
		if err := errors.Join(inSource(src.ReadAt(want, offset)), inDestination(dst.ReadAt(have, offset))); err != nil {
			return "", err
		}
		if !bytes.Equal(want, have) {
			return "data; delete it and copy again", nil
		}
	}
}
