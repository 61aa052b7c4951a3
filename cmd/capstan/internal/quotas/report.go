// Package quotas reads and sets the quotas of users, groups and directories through a mount, which
// decides what the caller may see and change.
package quotas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"encoding/json"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/direct"
	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// Amount is the bytes or the files of a row.
type Amount = userxattr.Amount

// Row describes a user, a group or a directory.
type Row struct {
	ID    uint64 `json:"id"`
	Path  string `json:"path,omitempty"` // of a directory, within the file system
	Bytes Amount `json:"bytes"`
	Files Amount `json:"files"`
}

// Report lists them, largest first.
type Report struct {
	Accounting    bool   `json:"accounting"`
	Inodes        uint64 `json:"inodes"`
	Counted       uint64 `json:"counted"`
	TooManyOwners bool   `json:"too_many_owners"`
	GraceSeconds  uint64 `json:"grace_seconds"`
	DefaultUser   *Row   `json:"default_user,omitempty"`
	Users         []Row  `json:"users"`
	Groups        []Row  `json:"groups"`
	Directories   []Row  `json:"directories"`

	// Limits are all that the caller's writes at the path count against, the tightest first. They are nil if
	// the mount is too old to tell.
	Limits []userxattr.Limit `json:"limits"`
}

func getxattr(path, name string) ([]byte, error) {
	value := make([]byte, wire.MaxXattrValue)
	n, err := unix.Getxattr(path, name, value)
	if err != nil {
		return nil, explain(path, err)
	}
	return value[:n], nil
}

func explain(path string, err error) error {
	hint := ""
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EOPNOTSUPP):
		hint = " (it is not on a Capstan mount: add --direct)"
		if _, err := unix.Getxattr(path, "ceph.dir.rbytes", nil); !errors.Is(err, unix.EOPNOTSUPP) {
			hint = " (the mount or an MDS is too old: limits of users need version 0.3.0, and soft limits of a directory 0.6.0)"
		}
	case errors.Is(err, unix.ENOENT) && !direct.Owns(path):
		hint = " (give a path on a mount, or add --direct to count from the root of the file system)"
	case errors.Is(err, unix.EPERM):
		hint = " (that takes root, on a mount of this version whose key is not restricted)"
	case errors.Is(err, unix.ENOSPC):
		hint = " (a directory holds limits for at most 65536 users and groups)"
	}
	return fmt.Errorf("quotas of %s: %w%s", path, err, hint)
}

// byPath is a directory as an extras.Inode.
type byPath string

func (p byPath) GetXattr(name string) (string, bool, error) {
	value, err := getxattr(string(p), name)
	return string(value), err == nil, err
}

func (p byPath) SetXattr(name, value string) error { return SetXattr(string(p), name, value) }

// Read reports on the counted tree around path. Outside of one, it searches path for directory quotas.
func Read(path string) (*Report, error) {
	all, err := extras.OwnerReport(byPath(path))
	r := &Report{Accounting: err == nil, Inodes: all.Inodes, Counted: all.Counted, TooManyOwners: all.TooMany,
		GraceSeconds: all.GraceSec, Users: []Row{}, Groups: []Row{}, Directories: []Row{}}
	if errors.Is(err, unix.ENODATA) {
		err = r.search(path)
	}
	for _, q := range all.Rows {
		row := Row{ID: q.Owner.ID(), Bytes: r.amount(q.Used.Bytes, q.Hard.Bytes, q.Soft.Bytes, q.OverSince.Bytes),
			Files: r.amount(q.Used.Files, q.Hard.Files, q.Soft.Files, q.OverSince.Files)}
		switch q.Owner.Kind() {
		case wire.OwnerUser:
			r.Users = append(r.Users, row)
		case wire.OwnerGroup:
			r.Groups = append(r.Groups, row)
		case wire.OwnerQuotaDir:
			err = cmp.Or(err, r.addDir(path, row.ID))
		case wire.OwnerSpecial:
			r.DefaultUser = &Row{Bytes: row.Bytes, Files: row.Files}
		}
	}
	for _, rows := range [][]Row{r.Users, r.Groups, r.Directories} {
		slices.SortFunc(rows, func(a, b Row) int {
			return cmp.Or(cmp.Compare(b.Bytes.Used, a.Bytes.Used), cmp.Compare(b.Files.Used, a.Files.Used), cmp.Compare(a.ID, b.ID))
		})
	}
	if err == nil {
		r.Limits, err = effectiveLimits(path, time.Now())
	}
	return r, err
}

func (r *Report) amount(used, hard, soft, since uint64) Amount {
	return userxattr.AmountOf(used, hard, soft, since, r.GraceSeconds)
}

// effectiveLimits returns nil for an older mount.
func effectiveLimits(path string, now time.Time) (limits []userxattr.Limit, _ error) {
	if _, err := getxattr(path, wire.SnapIDXattr); err == nil { // nobody writes there
		return []userxattr.Limit{}, nil
	}
	text, err := getxattr(path, userxattr.Limits)
	if errors.Is(err, unix.ENODATA) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	err = json.Unmarshal(text, &limits)
	sortTightestFirst(limits, now)
	return limits, err
}

// sortTightestFirst orders limits by the share of them that is used, and then by their size.
func sortTightestFirst(limits []userxattr.Limit, now time.Time) {
	share := func(a Amount) float64 {
		if limit := cmp.Or(a.Enforced(now), a.Soft); limit != 0 {
			return float64(a.Used) / float64(limit)
		}
		return 0
	}
	// A soft limit whose grace period runs stops nobody.
	stops := func(a Amount) float64 {
		if a.Enforced(now) == 0 {
			return min(share(a), 0.9)
		}
		return share(a)
	}
	slices.SortStableFunc(limits, func(a, b userxattr.Limit) int {
		return cmp.Or(cmp.Compare(max(stops(b.Bytes), stops(b.Files)), max(stops(a.Bytes), stops(a.Files))),
			cmp.Compare(a.Bytes.Limit-1, b.Bytes.Limit-1)) // 0 is none, and so comes last
	})
}

func removed(err error) bool { return errors.Is(err, unix.ESTALE) || errors.Is(err, unix.ENOENT) }

// readDir describes the directory with that inode number or, for 0, path itself.
func readDir(path string, ino uint64) (row Row, _ error) {
	value, err := getxattr(path, wire.QuotaDirXattr+strconv.FormatUint(ino, 10))
	if err != nil {
		return row, err
	}
	s, err := dirquota.Parse(string(value))
	row.Path = s.Path
	row.Bytes, row.Files = s.Amounts()
	return row, err
}

// addDir adds such a directory if it has a quota.
func (r *Report) addDir(path string, ino uint64) error {
	row, err := readDir(path, ino)
	if removed(err) {
		return nil
	}
	if row.Bytes.Limit|row.Files.Limit != 0 {
		r.Directories = append(r.Directories, row)
	}
	return err
}

// search passes over the directories that the caller may not read.
func (r *Report) search(root string) error {
	root += "/" // it may be a symlink
	// This read brings the statistics of all directories below up to date.
	if _, err := getxattr(root, "ceph.dir.rbytes"); errors.Is(err, unix.ENOTDIR) {
		return nil
	} else if err != nil {
		return err
	}
	top, err := nofollow.OpenAt(unix.AT_FDCWD, root, unix.O_PATH, 0)
	if err != nil {
		return explain(root, err)
	}
	defer top.Close()
	first := r.addDir(root, 0)
	walk := nofollow.Walk{Jobs: 1, DirsOnly: true,
		Visit: func(f *nofollow.Found) (bool, error) { return true, r.addDir(f.ProcPath(), 0) },
		OnError: func(path string, err error) {
			if !errors.Is(err, unix.EACCES) {
				first = cmp.Or(first, nofollow.Wrap(root+path, err))
			}
		}}
	err = walk.Run(context.Background(), top)
	return cmp.Or(first, err)
}
