// Package volume manages volumes. A volume is a directory in /volumes with a quota and, in a secure
// cluster, keys that reach nothing else. Every operation can be repeated after a crash half way.
//
// An adopted volume is only a record there, which stands for a directory elsewhere or for a snapshot.
// tree.open refuses it, so no operation on the directory of a volume can reach an adopted one.
package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

const (
	volumesDir   = ownrecords.Volumes
	maxName      = 80
	bytesPerFile = 4 << 10 // of the default file limit
	minFiles     = 16_384
	parallel     = 16 // requests of one listing or deletion
)

// Causes of failures.
var (
	ErrInvalid  = errors.New("invalid")
	ErrNotFound = errors.New("does not exist")
	ErrExists   = errors.New("already exists")
	ErrTooSmall = errors.New("cannot shrink below its contents")
	ErrAdopted  = errors.New("is adopted, and this is not done to an adopted directory or snapshot")
	ErrUnusable = errors.New("cannot be used")

	errNeeded   = errors.New("is still needed")
	errNoQuotas = errors.New("the MDS runs version 0.1.0, which has no quotas: upgrade it first")
)

// Spec describes a new volume.
type Spec struct {
	Name           string
	Size           uint64
	MaxFiles       *uint64 // 0: no limit; nil: DefaultMaxFiles
	Mode, UID, GID uint32  // of its directory; mode 0 stands for 0755
	Source         Source  // if set, it also gives the mode and the owner
	ReadOnly       bool    // if the Source is a snapshot, adopt that instead of cloning it
	Layout         Layout

	BytesPerSecond, OpsPerSecond *uint64 // for LimitRates and Modify; 0: no limit
}

// DefaultMaxFiles is the file limit of a volume of that size. Empty files, directories and links
// take space too, which the size does not limit.
func DefaultMaxFiles(size uint64) uint64 { return max(size/bytesPerFile, minFiles) }

func (s Spec) maxFiles() uint64 {
	if s.MaxFiles != nil {
		return *s.MaxFiles
	}
	return DefaultMaxFiles(s.Size)
}

// AcceptsFileLimit reports whether an existing volume has the file limit that s asks for. Version
// 0.2.0 set none by default, and a clone may have needed that of its source.
func (s Spec) AcceptsFileLimit(v Info) bool {
	if s.MaxFiles != nil {
		return v.MaxFiles == *s.MaxFiles
	}
	return v.MaxFiles == 0 || v.MaxFiles == DefaultMaxFiles(v.Size) || s.Source != (Source{})
}

// Info describes a volume.
type Info struct {
	Name     string    `json:"name"`
	Path     string    `json:"path"`
	Size     uint64    `json:"size"`
	Used     uint64    `json:"used"`
	MaxFiles uint64    `json:"max_files"`
	Files    uint64    `json:"files"` // and directories, its own included
	Created  time.Time `json:"created"`
	Layout   Layout    `json:"layout,omitzero"` // if it has one of its own
	Dir      wire.Ino  `json:"-"`               // for a snapshot, the directory of which it was taken
	Top      perm.File `json:"-"`               // the owner and mode of its directory, unless it is adopted

	Adopted  bool   `json:"adopted,omitempty"` // Size and MaxFiles are then its directory's, and may be 0
	ReadOnly bool   `json:"read_only,omitempty"`
	Snapshot string `json:"snapshot,omitempty"` // the ID or path under which it was adopted
	Problem  string `json:"problem,omitempty"`  // why it cannot be used
}

func (v *Info) setAmounts(limit, used wire.QuotaAmount) {
	v.Size, v.MaxFiles = limit.Bytes, limit.Files
	v.Used, v.Files = used.Bytes, used.Files
}

// fitsFileLimit is false for a limit that is lower than both the present one and the usage.
func (v *Info) fitsFileLimit(limit uint64) bool {
	return limit == 0 || limit >= min(v.Files, cmp.Or(v.MaxFiles, v.Files))
}

var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// CheckName reports whether a volume may have this name.
func CheckName(name string) error {
	if len(name) > maxName || !validName.MatchString(name) {
		return fmt.Errorf("%w volume name %.100q: use 1 to %d letters, digits and . _ -, "+
			"starting with a letter or digit", ErrInvalid, name, maxName)
	}
	return nil
}

func checkLimits(size, files uint64) error {
	if size == 0 || size > math.MaxInt64 {
		return fmt.Errorf("%w volume size %d: it must be above 0 and below 8 EiB", ErrInvalid, size)
	}
	if files > math.MaxInt64 {
		return fmt.Errorf("%w file limit %d: it must be below 2^63", ErrInvalid, files)
	}
	return nil
}

// Path returns the directory of a volume in the file system.
func Path(name string) string { return "/" + volumesDir + "/" + name }

// onVolume checks name and runs f. Errors name the volume.
func (m *Manager) onVolume(ctx context.Context, name string, f func(*tree) (Info, error)) (info Info, err error) {
	if err := CheckName(name); err != nil {
		return info, err
	}
	err = m.withTree(ctx, func(t *tree) error {
		if info, err = f(t); err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
		return nil
	})
	return info, err
}

// open returns a volume and its directory. The quota on bytes is what makes a directory a volume. For an
// adopted volume it returns what the record says, and ErrAdopted.
func (t *tree) open(name string) (Info, wire.Ino, error) {
	dir, err := t.inTop(name)
	info := Info{Name: name, Path: Path(name), Dir: dir.Ino, Created: time.Unix(dir.Attr.Btime.Sec, 0).UTC()}
	if err == nil && isLink(dir.Attr.Mode) {
		r, err := t.readRecord(name)
		if err != nil {
			return info, dir.Ino, err
		}
		info.Adopted, info.ReadOnly = true, r.readOnly
		info.Path, info.Dir, info.Snapshot = r.path, r.dir, r.source
		return info, 0, ErrAdopted
	}
	info.Top = perm.File{Mode: dir.Attr.Mode & 0o7777, UID: dir.Attr.UID, GID: dir.Attr.GID}
	var limit, used wire.QuotaAmount
	if err == nil {
		limit, used, err = t.Quota(t.caller(), dir.Ino)
		info.setAmounts(limit, used)
	}
	if err == nil && limit.Bytes != 0 {
		var layout Layout
		var own bool
		if layout, own, err = t.layoutOf(dir.Ino); own {
			info.Layout = layout
		}
	}
	if missing(err) || errors.Is(err, syscall.ENOTDIR) || err == nil && limit.Bytes == 0 {
		err = ErrNotFound
	}
	if errors.Is(err, syscall.ENOSYS) {
		err = errNoQuotas
	}
	return info, dir.Ino, err
}

// describe accepts both kinds of volume.
func (t *tree) describe(name string) (Info, error) {
	info, _, err := t.open(name)
	if errors.Is(err, ErrAdopted) {
		return t.describeAdopted(info)
	}
	return info, err
}

func (t *tree) setLimit(dir wire.Ino, xattr string, n uint64, flags uint32) error {
	err := t.Setxattr(t.caller(), dir, xattr, strconv.AppendUint(nil, n, 10), flags)
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return errNoQuotas
	}
	return err
}

// Create makes a volume. If one exists with other limits, it is returned with ErrExists.
func (m *Manager) Create(ctx context.Context, spec Spec) (Info, error) {
	if err := checkLimits(spec.Size, spec.maxFiles()); err != nil {
		return Info{}, err
	}
	if spec.Mode > 0o7777 {
		return Info{}, fmt.Errorf("%w mode %#o: the highest is 07777", ErrInvalid, spec.Mode)
	}
	return m.onVolume(ctx, spec.Name, func(t *tree) (Info, error) {
		info, dir, err := t.open(spec.Name)
		adopted, unused := errors.Is(err, ErrAdopted), errors.Is(err, ErrNotFound) && dir == 0
		if unused { // up to version 0.6.0, `volume rm` left the claim
			if err := t.forgetClaim(spec.Name); err != nil {
				return Info{}, err
			}
			if err := m.revokeFormer(ctx, spec.Name); err != nil {
				return Info{}, fmt.Errorf("revoke the keys of an earlier volume of that name: %w", err)
			}
		}
		if spec.ReadOnly && spec.Source.Snapshot != "" && (adopted || unused) {
			claim, err := m.claimSnapshot(t, spec)
			if !errors.Is(err, errOldRank) { // else a clone serves
				return claim, err
			}
		}
		if adopted {
			return Info{}, fmt.Errorf("%w, and stands for %q", ErrExists, info.Path)
		}
		if errors.Is(err, ErrNotFound) {
			if info.Files > 1 {
				return Info{}, fmt.Errorf("%s %w and holds files, but has no quota", info.Path, ErrExists)
			}
			if spec.Source == (Source{}) {
				err = t.create(spec)
			} else {
				err = m.clone(ctx, spec)
			}
			if err == nil {
				info, dir, err = t.open(spec.Name)
			}
		}
		if err == nil && spec.Source != (Source{}) {
			err = t.checkSource(dir, spec.Source)
		}
		switch {
		case err != nil:
			return Info{}, err
		case info.Size != spec.Size:
			return info, fmt.Errorf("%w with a size of %s", ErrExists, report.Size(info.Size))
		case !spec.AcceptsFileLimit(info):
			return info, fmt.Errorf("%w with another file limit", ErrExists)
		case !spec.AcceptsLayout(info):
			return info, fmt.Errorf("%w with another layout", ErrExists)
		}
		if err := t.Sync(ctx); err != nil {
			return Info{}, err
		}
		return info, m.reserveKey(ctx, info)
	})
}

func (t *tree) create(spec Spec) error {
	top, err := t.makeTop()
	if err != nil {
		return err
	}
	layout, err := t.layoutValue(top, spec.Layout)
	if err != nil {
		return err
	}
	dir, err := t.mkdir(top, spec.Name, 0o700)
	if err == nil {
		err = t.setOwner(dir.Ino, wire.SetAttr{Mode: cmp.Or(spec.Mode, 0o755), UID: spec.UID, GID: spec.GID})
	}
	if err == nil {
		err = t.setLayout(dir.Ino, layout)
	}
	if err != nil {
		return err
	}
	return t.setLimits(dir.Ino, spec)
}

// setLimits sets the size last, and only if a concurrent call has not.
func (t *tree) setLimits(dir wire.Ino, spec Spec) error {
	const xattrCreate = 1
	err := t.setLimit(dir, wire.QuotaFilesXattr, spec.maxFiles(), 0)
	if err == nil {
		err = t.setLimit(dir, wire.QuotaBytesXattr, spec.Size, xattrCreate)
	}
	if errors.Is(err, syscall.EEXIST) {
		return nil
	}
	return err
}

// Get describes a volume.
func (m *Manager) Get(ctx context.Context, name string) (Info, error) {
	return m.onVolume(ctx, name, func(t *tree) (Info, error) { return t.describe(name) })
}

// List returns all volumes, sorted by name.
func (m *Manager) List(ctx context.Context) ([]Info, error) {
	list := []Info{}
	err := m.withTree(ctx, func(t *tree) error {
		_, entries, err := t.listTop()
		if err != nil {
			return err
		}
		list = make([]Info, len(entries))
		var g errgroup.Group
		g.SetLimit(parallel)
		for i, e := range entries {
			g.Go(func() (err error) {
				list[i], err = m.Get(ctx, e.Name)
				if errors.Is(err, ErrNotFound) || errors.Is(err, ErrInvalid) {
					return nil
				}
				return err
			})
		}
		return g.Wait()
	})
	list = slices.DeleteFunc(list, func(v Info) bool { return v.Size == 0 && !v.Adopted })
	slices.SortFunc(list, func(a, b Info) int { return cmp.Compare(a.Name, b.Name) })
	return list, err
}

// Resize changes the size of a volume, also while it is mounted. If maxFiles is nil, a default file
// limit follows the size, and any other stays.
func (m *Manager) Resize(ctx context.Context, name string, size uint64, maxFiles *uint64) (Info, error) {
	files := Spec{Size: size, MaxFiles: maxFiles}.maxFiles()
	if err := checkLimits(size, files); err != nil {
		return Info{}, err
	}
	return m.onVolume(ctx, name, func(t *tree) (Info, error) {
		info, dir, err := t.open(name)
		if err != nil {
			return Info{}, err
		}
		if size < min(info.Used, info.Size) {
			return info, fmt.Errorf("%w of %s", ErrTooSmall, report.Size(info.Used))
		}
		if maxFiles != nil || info.MaxFiles == DefaultMaxFiles(info.Size) {
			if !info.fitsFileLimit(files) {
				return info, fmt.Errorf("%w of %d files: the file limit would be %d; set it with --max-files",
					ErrTooSmall, info.Files, files)
			}
			// This goes first: after the size has changed, a repeated call could not tell a default.
			if err := t.setLimit(dir, wire.QuotaFilesXattr, files, 0); err != nil {
				return info, err
			}
			info.MaxFiles = files
		}
		if err := t.setLimit(dir, wire.QuotaBytesXattr, size, 0); err != nil {
			return info, err
		}
		info.Size = size
		return info, t.Sync(ctx)
	})
}

// Capacity returns the size and the free space of the file system. Volumes reserve none of it.
func (m *Manager) Capacity(ctx context.Context) (total, free uint64, err error) {
	err = m.withTree(ctx, func(t *tree) error {
		st, err := t.Statfs(t.caller())
		total, free = st.Total, st.Avail
		return err
	})
	return total, free, err
}
