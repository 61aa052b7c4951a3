package treecopy

import (
	"context"
	"errors"

	"golang.org/x/sys/unix"
)

// Differences returns the paths among some at which DestinationDir differs from SourceDir, except for those that are
// known to differ. Both directories should lie in snapshots. It reads no data, and ignores the attributes of the
// roots and the times of directories.
func (c *Copy) Differences(ctx context.Context, among, known *PathSet) (*PathSet, error) {
	r, err := c.newRun(ctx)
	if err != nil {
		return nil, err
	}
	src, err := c.SourceDir.Descend(nil)
	if err != nil {
		return nil, inSource(err)
	}
	defer src.Close()
	dst, err := c.DestinationDir.Descend(nil)
	if err != nil {
		return nil, inDestination(err)
	}
	defer dst.Close()
	root := &dir{src: src, dst: dst, only: among.top(), past: past{doubt: known.top()}}
	if err := chooseAmong(root); err != nil {
		return nil, err
	}
	walk(r, comparer{r}, root)
	return &c.Failed, ctx.Err()
}

var errDiffers = errors.New("it differs from the source")

// comparer is the walk of Differences. Whatever it cannot compare counts as different.
type comparer struct{ *run }

func chooseAmong(d *dir) error {
	if !d.only.isAll() {
		d.choose(d.only.names())
		return nil
	}
	if err := d.src.MakeReadable(); err != nil {
		return inSource(err)
	}
	return d.listSurplus()
}

func (c comparer) visit(_ *job, d *dir, e entry) (*dir, error) {
	known := d.past.doubt.child(e.Name)
	if known.isAll() {
		return nil, nil
	}
	if e.Kind == surplusKind {
		if lacks, err := d.lacks(e.Name); !lacks {
			return nil, err
		}
	}
	sub, err := c.child(d, e.Name)
	if err != nil {
		return nil, err
	}
	sub.past.doubt = known
	enters, err := c.compareEntry(sub)
	if enters && err == nil {
		return sub, nil
	}
	sub.close()
	// A caller who is not root may be unable to read a copy that has become its own.
	if known != nil || c.uid != 0 && errors.Is(err, unix.EACCES) {
		return nil, nil
	}
	return nil, err
}

// compareEntry opens both sides of an entry, and reports whether they are directories to descend into.
func (c comparer) compareEntry(e *dir) (enters bool, _ error) {
	var srcErr, dstErr error
	e.src, srcErr = e.parent.src.Open(e.name, unix.O_PATH)
	e.dst, dstErr = e.parent.existing(e.name)
	if errors.Is(srcErr, unix.ENOENT) {
		srcErr = nil
	}
	switch err := errors.Join(inSource(srcErr), inDestination(dstErr)); {
	case err != nil, e.src == nil && e.dst == nil:
		return false, err
	case e.src == nil, e.dst == nil, e.src.Kind() != e.dst.Kind():
		return false, errDiffers
	case e.src.Kind() != unix.S_IFDIR:
		return false, c.compareLeaf(e.src, e.dst)
	}
	if e.only.isMember() && !e.past.doubt.isMember() {
		if differs, err := c.compareInodes(e.src, e.dst); err != nil {
			return false, err
		} else if differs != "" && differs != timeDiffers {
			c.check(e, "", errDiffers)
		}
	}
	return true, chooseAmong(e)
}

func (c comparer) compareLeaf(src, dst *node) error {
	differs, err := compareStats(src, dst)
	if err == nil && differs == "" {
		differs, err = c.compareInodes(src, dst)
	}
	if err == nil && differs != "" {
		return errDiffers
	}
	return err
}

func (comparer) leave(*dir) error { return nil }
