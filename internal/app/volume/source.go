package volume

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/wire"
)

// SourceXattr is on the directory of a clone, and names its Source.
const SourceXattr = "trusted.capstan.source"

// Source is what a new volume is a clone of. At most one field is set.
type Source struct {
	Snapshot string // an ID
	Volume   string
}

func (s Source) String() string { return s.Snapshot + s.Volume }

func (t *tree) checkSource(dir wire.Ino, want Source) error {
	got, err := t.Getxattr(t.caller(), dir, SourceXattr)
	if errors.Is(err, syscall.ENODATA) || err == nil && string(got) != want.String() {
		return fmt.Errorf("%w, and is no clone of %q", ErrExists, want)
	}
	return err
}

// origin is a Source that was found.
type origin struct {
	dir   wire.Ino // live, or the root of a snapshot
	limit wire.QuotaAmount
	bytes uint64
}

// findOrigin also refuses one that is plainly too large.
func (m *Manager) findOrigin(t *tree, spec Spec) (o origin, err error) {
	if spec.Source.Snapshot != "" {
		o, err = t.snapshotOrigin(spec.Source.Snapshot)
	} else {
		o, err = m.volumeOrigin(t, spec.Source.Volume)
	}
	if err == nil && o.bytes > spec.Size && !o.sureToFit(spec) {
		err = fmt.Errorf("%w: %q has %s", ErrTooSmall, spec.Source, report.Size(o.bytes))
	}
	return o, err
}

func (t *tree) snapshotOrigin(id string) (origin, error) {
	s, _, err := t.openSnapshot(id)
	if err != nil {
		return origin{}, err
	}
	if err := t.checkUnmarked(s.ref); err != nil {
		return origin{}, err
	}
	root, limit, err := t.snapshotRoot(s.ref.Root, s.Name)
	return origin{dir: root, limit: limit, bytes: s.Bytes}, err
}

func (m *Manager) volumeOrigin(t *tree, name string) (origin, error) {
	if err := CheckName(name); err != nil {
		return origin{}, err
	}
	info, err := m.usable(t, name)
	if err != nil {
		return origin{}, fmt.Errorf("its source %s: %w", name, err)
	}
	ref, ofSnapshot := wire.ParseSnapRef(info.Path)
	if !ofSnapshot {
		return origin{dir: info.Dir, limit: wire.QuotaAmount{Bytes: info.Size, Files: info.MaxFiles}, bytes: info.Used}, nil
	}
	row, err := t.snapshotRow(ref)
	if err != nil {
		return origin{}, err
	}
	root, limit, err := t.snapshotRoot(ref.Root, row.Name)
	return origin{dir: root, limit: limit, bytes: row.Bytes}, err
}

func (o origin) isLive() bool { return !client.InSnapshot(o.dir) }

// sureToFit reports whether spec asks for no lower limits than the origin had. Such a clone must
// succeed even if the origin was full, or a little beyond that.
func (o origin) sureToFit(spec Spec) bool {
	enoughBytes := o.limit.Bytes != 0 && spec.Size >= o.limit.Bytes
	if spec.MaxFiles == nil || *spec.MaxFiles == 0 {
		return enoughBytes
	}
	return enoughBytes && o.limit.Files != 0 && *spec.MaxFiles >= o.limit.Files
}
