package volume

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

var errOldRank = errors.New("a volume of a snapshot needs version 0.4.0: upgrade the MDS daemons")

// Adopt makes a volume of an existing directory, or of DIR/.snap/NAME. Nothing that is done to the
// volume changes that directory.
func (m *Manager) Adopt(ctx context.Context, name, dir string, readOnly bool) (Info, error) {
	return m.onVolume(ctx, name, func(t *tree) (Info, error) {
		r, err := t.recordFor(dir)
		if err != nil {
			return Info{}, err
		}
		r.readOnly = r.readOnly || readOnly
		if _, err := t.inTop(name); missing(err) { // up to version 0.6.0, `volume rm` left the claim
			if err := t.forgetClaim(name); err != nil {
				return Info{}, err
			}
		}
		if err := m.dropReplaced(t, name, r); err != nil {
			return Info{}, err
		}
		return m.adopt(t, name, r)
	})
}

// dropReplaced removes the record of an equal adoption whose directory or snapshot has been replaced, as
// by a mirror's copy. An administrator who repeats the command thereby confirms the new one.
func (m *Manager) dropReplaced(t *tree, name string, r record) error {
	old, err := t.readRecord(name)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil || old.sameAs(r) || old.typedPath() != r.typedPath() || old.readOnly != r.readOnly {
		return err
	}
	if old.path == r.path { // so its keys still fit
		return t.removeLink(name)
	}
	info, err := t.describe(name)
	if err != nil || info.Problem == "" {
		return err
	}
	return m.removeAdopted(t, info)
}

// recordFor finds what a path names.
func (t *tree) recordFor(dir string) (record, error) {
	if !path.IsAbs(dir) || slices.Contains(strings.Split(dir, "/"), "..") {
		return record{}, fmt.Errorf("%w path %q: give it from the root of the file system, such as /datasets/a", ErrInvalid, dir)
	}
	if !utf8.ValidString(dir) {
		return record{}, fmt.Errorf("%w path %q: the path of a key must be UTF-8", ErrInvalid, dir)
	}
	dir = path.Clean(dir)
	if ref, isRef := wire.ParseSnapRef(dir); isRef {
		return snapshotRecord(ref, dir), nil
	}
	if dir == "/" {
		return record{}, fmt.Errorf("%w path: the root cannot be adopted, since its key would reach everything", ErrInvalid)
	}
	if ownrecords.MayBeInTree(dir) {
		return record{}, fmt.Errorf("%w path %q: %w, which no volume may reach", ErrInvalid, dir, ownrecords.ErrReserved)
	}
	ino, err := t.findDir(dir)
	if err != nil {
		return record{}, err
	}
	if client.InSnapshot(ino) {
		return t.recordForSnapshot(dir)
	}
	if ownrecords.Holding(dir) == volumesDir {
		return record{}, fmt.Errorf("%w path %q: nothing in /%s can be adopted, since Kubernetes may delete it", ErrInvalid, dir, volumesDir)
	}
	return record{path: dir, dir: ino}, nil
}

func (t *tree) recordForSnapshot(dir string) (record, error) {
	snapDir, name := path.Dir(dir), path.Base(dir)
	root, err := t.findDir(path.Dir(snapDir))
	if err != nil {
		return record{}, err
	}
	if path.Base(snapDir) != wire.SnapDirName || client.InSnapshot(root) {
		return record{}, fmt.Errorf("%w path %q: only a whole snapshot can be adopted, as DIR/.snap/NAME", ErrInvalid, dir)
	}
	rows, err := t.FindSnapshots(t.caller(), client.SnapshotQuery{Dir: root, Name: name})
	if err != nil {
		return record{}, err
	}
	if len(rows) == 0 {
		return record{}, fmt.Errorf("%q %w", dir, ErrNotFound)
	}
	return snapshotRecord(wire.SnapRef{Root: root, ID: rows[0].ID}, dir), nil
}

// findDir follows a clean, absolute path.
func (t *tree) findDir(dir string) (wire.Ino, error) {
	ino := wire.RootIno
	for name := range strings.FieldsFuncSeq(dir, func(r rune) bool { return r == '/' }) {
		e, err := t.lookup(ino, name)
		switch {
		case missing(err):
			return 0, fmt.Errorf("%q %w in the file system, counted from its root and not from a mount point", dir, ErrNotFound)
		case err != nil:
			return 0, fmt.Errorf("%q: %w", dir, err)
		case !isDir(e.Attr.Mode):
			return 0, fmt.Errorf("%w path %q: %q is not a directory, and no link is followed", ErrInvalid, dir, name)
		}
		ino = e.Ino
	}
	return ino, nil
}

func (m *Manager) adopt(t *tree, name string, r record) (Info, error) {
	ref, ofSnapshot := r.snapshot()
	if ofSnapshot {
		if err := t.checkRankKnowsRefs(ref); err != nil {
			return Info{}, err
		}
	}
	made, err := t.putRecord(name, r)
	if err != nil {
		return Info{}, err
	}
	if made && ofSnapshot { // after the record, which RemoveSnapshot looks for after its mark
		err = t.checkUnmarked(ref)
	}
	var info Info
	if err == nil {
		info, err = t.describe(name)
	}
	if err == nil && info.Problem != "" {
		err = fmt.Errorf("%q %w", r.path, ErrNotFound)
	}
	if err == nil {
		err = m.reserveKey(t.ctx, info)
	}
	if err != nil && made {
		return Info{}, errors.Join(err, t.removeLink(name), m.deleteMarkedSnapshots(t))
	}
	return info, err
}

// checkRankKnowsRefs asks for an xattr of the same release as wire.SnapRef.
func (t *tree) checkRankKnowsRefs(ref wire.SnapRef) error {
	_, err := t.Getxattr(t.caller(), client.SnapDir(ref.Root), fmt.Sprint(wire.SnapSchedulesXattr, uint64(math.MaxUint64)))
	if errors.Is(err, syscall.ENODATA) {
		return errOldRank
	}
	return err
}

// describeAdopted adds the usage, or else the problem.
func (t *tree) describeAdopted(info Info) (Info, error) {
	info, err := t.locateAdopted(info)
	if _, ofSnapshot := wire.ParseSnapRef(info.Path); err != nil || info.Problem != "" || ofSnapshot {
		return info, err
	}
	limit, used, err := t.Quota(t.caller(), info.Dir)
	info.setAmounts(limit, used)
	return info, err
}

// locateAdopted adds the problem, if there is one. The usage of a snapshot comes for free.
func (t *tree) locateAdopted(info Info) (Info, error) {
	if ref, ofSnapshot := wire.ParseSnapRef(info.Path); ofSnapshot {
		row, err := t.snapshotRow(ref)
		if errors.Is(err, ErrNotFound) {
			info.Problem = "its snapshot was deleted"
			return info, nil
		}
		info.Used, info.Files = row.Bytes, row.Files
		return info, err
	}
	dir, err := t.findDir(info.Path)
	switch {
	case errors.Is(err, ErrNotFound) || errors.Is(err, ErrInvalid):
		info.Problem = fmt.Sprintf("its directory is no longer at %q", info.Path)
		return info, nil
	case err != nil:
		return info, err
	case dir != info.Dir:
		info.Problem = fmt.Sprintf("%q is now another directory than the adopted one", info.Path)
	}
	return info, nil
}

// Usable is Get for a volume whose data is about to be handed out.
func (m *Manager) Usable(ctx context.Context, name string) (Info, error) {
	return m.onVolume(ctx, name, func(t *tree) (Info, error) { return m.usable(t, name) })
}

func (m *Manager) usable(t *tree, name string) (Info, error) {
	info, err := t.describe(name)
	switch {
	case err != nil || !info.Adopted:
		return info, err
	case info.Problem != "":
		return info, fmt.Errorf("%w: %s", ErrUnusable, info.Problem)
	}
	return info, m.checkReservedKey(t.ctx, info)
}

// removeAdopted leaves the directory, and the keys that others have made for it.
func (m *Manager) removeAdopted(t *tree, info Info) error {
	if err := m.revokeOwn(t.ctx, info); err != nil {
		return err
	}
	if err := t.removeLink(info.Name); err != nil {
		return err
	}
	return m.revokeOwn(t.ctx, info) // a key may have been made meanwhile
}
