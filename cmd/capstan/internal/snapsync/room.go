package snapsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// errNoRoom would go away if the present state were given up.
var errNoRoom = errors.New("there is no room for both the present and the restored state")

// demand estimates what a restore takes. It errs on the low side, so that it refuses nothing that fits.
type demand struct {
	written int64
	growth  map[wire.Owner]growth // wire.Everyone is for the quotas of directories
	linked  linkedFiles           // not yet in the other fields
}

type growth struct {
	bytes, files int64 // of the live tree; they may be negative
	added        int64 // bytes, without those that go
}

func (d *demand) add(changes []snapdiff.Change) {
	for _, c := range changes {
		if d.linked.add(c) {
			continue
		}
		before, after := sizeOf(c.Old), sizeOf(c.New)
		d.count(c.Old, growth{bytes: -before, files: -1})
		d.count(c.New, growth{bytes: after, files: 1, added: max(0, after-before)})
		var written int64
		if c.Kind == snapdiff.Added {
			written = after
		}
		for _, r := range c.Ranges {
			written += r.End - r.Offset
		}
		if written > 0 {
			d.written += min(written, c.New.Blocks*512)
		}
	}
}

func sizeOf(st *syscall.Stat_t) int64 {
	if st == nil || st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return 0
	}
	return st.Size
}

func (d *demand) count(st *syscall.Stat_t, by growth) {
	if st == nil {
		return
	}
	for _, owner := range [...]wire.Owner{wire.Everyone, wire.UserOwner(st.Uid), wire.GroupOwner(st.Gid)} {
		d.grow(owner, by)
	}
}

func (d *demand) grow(owner wire.Owner, by growth) {
	if d.growth == nil {
		d.growth = map[wire.Owner]growth{}
	}
	g := d.growth[owner]
	d.growth[owner] = growth{g.bytes + by.bytes, g.files + by.files, g.added + by.added}
}

// check fails if the restore does not fit. It walks the source only if hard links may decide that.
func (d *demand) check(ctx context.Context, jobs int, source, live *node) error {
	err := d.total().checkLimits(source, live)
	if err == nil || len(d.linked.arriving) == 0 {
		return err
	}
	if err := d.linked.findStaying(ctx, jobs, source); err != nil {
		return fmt.Errorf("look for the names of hard-linked files: %w", err)
	}
	return d.total().checkLimits(source, live)
}

// total includes the hard-linked files.
func (d *demand) total() *demand {
	sum := &demand{written: d.written, growth: maps.Clone(d.growth)}
	d.linked.addTo(sum)
	return sum
}

// checkLimits compares the demand with the limits that the caller can see.
func (d *demand) checkLimits(source, live *node) error {
	// Root's copy lifts a quota that the snapshot has too.
	lifted, limitsBytes := os.Geteuid() == 0 && sameQuota(source, live), false
	reported := false
	for dir := range ancestors(live) {
		used, limit, path := dirQuota(dir)
		limitsBytes = limitsBytes || limit.Bytes != 0
		if dir == live && lifted {
			continue
		}
		if err := d.growth[wire.Everyone].fits(fmt.Sprintf("the quota of %q", path), used, limit); err != nil {
			return err
		}
		if reported {
			continue
		}
		reported = true
		owners, _ := extras.OwnerReport(dir) // as far as the caller may read it
		for _, row := range owners.Rows {
			if err := d.growth[row.Owner].fits("the limit of "+row.Owner.String(), row.Used, row.Hard); err != nil && row.Owner.IsUserOrGroup() {
				return err
			}
		}
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(live.FD, &fs); err != nil {
		return nofollow.Wrap("statfs", err)
	}
	switch free := int64(fs.Bavail) * fs.Frsize; {
	case d.written > free && !limitsBytes: // else statfs may show that limit
		return fmt.Errorf("%w: it writes %s, and %s are free", errNoRoom, report.Size(uint64(d.written)), report.Size(uint64(free)))
	case d.written > 0 && !limitsBytes && refusesWrites(live, d.written):
		return fmt.Errorf("%w: an OSD is full", errNoRoom)
	}
	return nil
}

// refusesWrites writes up to 4 MiB of what is wanted to files without a name. statfs cannot tell: it lags behind
// the OSDs, and may show much free space while one of them is full. Several files reach several OSDs, and
// all stay open, so that they need their room at the same time.
func refusesWrites(dir *node, wanted int64) bool {
	const files, leastBytes, mostBytes = 16, 64 << 10, 256 << 10
	data := make([]byte, min(max(wanted/files, leastBytes), mostBytes))
	for range files {
		f, err := nofollow.OpenAt(dir.FD, ".", unix.O_TMPFILE|unix.O_WRONLY, 0o600)
		if err != nil {
			return errors.Is(err, unix.ENOSPC)
		}
		defer f.Close()
		if err := f.WriteAt(data, 0); err != nil {
			return errors.Is(err, unix.ENOSPC)
		}
	}
	return false
}

// ancestors yields a directory and those above it in its mount, as far as the caller may search them.
func ancestors(dir *node) func(yield func(*node) bool) {
	return func(yield func(*node) bool) {
		for at := dir; yield(at); {
			parent, err := at.Open("..", unix.O_PATH)
			if err != nil {
				return
			}
			defer parent.Close()
			if parent.Dev != at.Dev || parent.Ino == at.Ino {
				return
			}
			at = parent
		}
	}
}

// dirQuota returns zeros if the directory has none, or if the caller may not read it.
func dirQuota(dir *node) (used, limit wire.QuotaAmount, path string) {
	if _, limited, _ := dir.GetXattr(wire.QuotaBytesXattr); !limited {
		return used, limit, ""
	}
	if _, updated, _ := dir.GetXattr("ceph.dir.rbytes"); !updated { // this read brings the usage up to date
		return used, limit, ""
	}
	text, _, _ := dir.GetXattr(wire.QuotaDirXattr + "0")
	if _, err := fmt.Sscanf(text, "%d %d %d %d %q", &used.Bytes, &used.Files, &limit.Bytes, &limit.Files, &path); err != nil {
		return used, wire.QuotaAmount{}, ""
	}
	return used, limit, path
}

func (g growth) fits(what string, used, limit wire.QuotaAmount) error {
	excess := func(used, limit uint64, more int64) uint64 {
		if limit == 0 || more <= 0 {
			return 0
		}
		return max(used+uint64(more), limit) - limit
	}
	if n := excess(used.Files, limit.Files, g.files); n > 0 {
		return fmt.Errorf("%w: the restored state exceeds %s by %d files", unix.EDQUOT, what, n)
	}
	if n := excess(used.Bytes, limit.Bytes, g.bytes); n > 0 {
		return fmt.Errorf("%w: the restored state exceeds %s by %s", unix.EDQUOT, what, report.Size(n))
	}
	// What a user's snapshot keeps stays charged.
	if n := excess(used.Bytes, limit.Bytes, g.added); n > 0 && os.Geteuid() != 0 {
		return fmt.Errorf("%w: they exceed %s by %s", errNoRoom, what, report.Size(n))
	}
	return nil
}

// discardNewer deletes the files that were made after a snapshot, and cuts those that have grown since. It
// needs neither a snapshot nor space. A wrong guess only makes the restore copy more.
func (c Copier) discardNewer(ctx context.Context, source, live *node, kept treecopy.Records) (uint64, error) {
	taken, err := timeXattr(source, wire.SnapTimeXattr)
	if err != nil {
		return 0, err
	}
	var discarded atomic.Uint64
	var reporting sync.Mutex
	walk := nofollow.Walk{Jobs: c.Jobs,
		Visit: func(f *nofollow.Found) (bool, error) {
			if f.MountedIn(f.Parent.Node) || treecopy.IsGatewayTree(f.Name, &f.Stat_t) {
				return false, nil
			}
			switch f.Kind() {
			case unix.S_IFDIR:
				if f.Parent.Parent == nil && kept.InTree(f.Name) || kept.Volumes[strings.Join(f.Names(), "/")] != "" {
					return false, nil
				}
				changed, err := timeXattr(f.Node, "ceph.dir.rctime")
				return changed >= taken, err
			case unix.S_IFREG:
				done, err := discard(f, source, taken)
				if done {
					discarded.Add(1)
				}
				return false, err
			}
			return false, nil
		},
		OnError: func(path string, err error) {
			reporting.Lock()
			defer reporting.Unlock()
			c.OnFailure(path, err)
		}}
	err = walk.Run(ctx, live)
	return discarded.Load(), err
}

// timeXattr returns nanoseconds.
func timeXattr(n *node, name string) (int64, error) {
	var t unix.Timespec
	err := Xattr(n.ProcPath(), name, "%d.%d", &t.Sec, &t.Nsec)
	return t.Nano(), err
}

func discard(f *nofollow.Found, source *node, taken int64) (bool, error) {
	if f.Ctim.Nano() < taken {
		return false, nil
	}
	old, err := source.OpenBelow(f.Names())
	old.Close() // its attributes stay
	if err == nil && old.Kind() == unix.S_IFREG {
		if f.Size <= old.Size || f.Nlink > 1 {
			return false, nil
		}
		err = nofollow.Call("truncate", func() error { return unix.Truncate(f.ProcPath(), old.Size) })
		return err == nil, err
	}
	born := f.Mtim.Nano() // if the kernel does not tell
	var st unix.Statx_t
	if unix.Statx(f.FD, "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st) == nil && st.Mask&unix.STATX_BTIME != 0 {
		born = max(born, st.Btime.Sec*1e9+int64(st.Btime.Nsec))
	}
	if born < taken { // it was only renamed
		return false, nil
	}
	err = f.Parent.Unlink(f.Name)
	return err == nil, err
}
