package mds

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// vxattr is what a directory is asked, or told, by an xattr that it has not: no list shows it, and no lock
// guards it. Names and forms are CephFS's, for scripts.
type vxattr struct {
	name  string
	says  string // its value, for people
	page  string // of docs/ that tells more
	get   func(r *Rank, b []byte, in *cache.Inode, far *wire.FragStat) []byte
	below bool    // it is a sum over all that lies below: what is on its way there is gathered first (gather.go)
	names bool    // it speaks of the directory's own names, of which other ranks may have some
	set   *opDesc // sets and removes it; nil: it cannot be set
}

// vxattrs are all of them.
var vxattrs = [...]vxattr{
	{name: "ceph.dir.entries", says: "entries in the directory", page: "rstats", names: true,
		get: func(r *Rank, b []byte, in *cache.Inode, far *wire.FragStat) []byte {
			return strconv.AppendUint(b, in.Dir().Header.Entries+far.Entries, 10)
		}},
	{name: "ceph.dir.files", says: "non-directories in the directory", page: "rstats", names: true,
		get: func(r *Rank, b []byte, in *cache.Inode, far *wire.FragStat) []byte {
			return strconv.AppendUint(b, in.Dir().Header.Entries-in.Dir().Header.Subdirs+far.Entries-far.Subdirs, 10)
		}},
	{name: "ceph.dir.subdirs", says: "subdirectories in the directory", page: "rstats", names: true,
		get: func(r *Rank, b []byte, in *cache.Inode, far *wire.FragStat) []byte {
			return strconv.AppendUint(b, in.Dir().Header.Subdirs+far.Subdirs, 10)
		}},
	{name: "ceph.dir.rbytes", says: "total size of files and symlinks in the subtree", page: "rstats", below: true,
		get: func(r *Rank, b []byte, in *cache.Inode, _ *wire.FragStat) []byte {
			return strconv.AppendUint(b, in.Dir().Header.RBytes, 10)
		}},
	{name: "ceph.dir.rfiles", says: "non-directories in the subtree", page: "rstats", below: true,
		get: func(r *Rank, b []byte, in *cache.Inode, _ *wire.FragStat) []byte {
			return strconv.AppendUint(b, in.Dir().Header.RFiles, 10)
		}},
	{name: "ceph.dir.rsubdirs", says: "directories in the subtree, including itself", page: "rstats", below: true,
		get: func(r *Rank, b []byte, in *cache.Inode, _ *wire.FragStat) []byte {
			return strconv.AppendUint(b, in.Dir().Header.RSubdirs+1, 10)
		}},
	{name: "ceph.dir.rentries", says: "rfiles + rsubdirs", page: "rstats", below: true,
		get: func(r *Rank, b []byte, in *cache.Inode, _ *wire.FragStat) []byte {
			return strconv.AppendUint(b, in.Dir().Header.RFiles+in.Dir().Header.RSubdirs+1, 10)
		}},
	{name: "ceph.dir.rctime", says: "latest ctime in the subtree, as seconds.nanoseconds", page: "rstats", below: true, names: true, get: appendRctime},
	{name: pinXattr, says: "rank that serves the subtree; -1 follows the parent", page: "ranks",
		get: func(r *Rank, b []byte, in *cache.Inode, _ *wire.FragStat) []byte {
			return strconv.AppendInt(b, int64(in.Rec.ExportPin())-1, 10)
		}, set: &opSetPin},
	{name: distributedXattr, says: "1 hashes the subdirectories over the ranks", page: "balancer",
		get: func(r *Rank, b []byte, in *cache.Inode, _ *wire.FragStat) []byte {
			return appendRule(in, b, distributedXattr)
		}, set: &opSetRule},
	{name: randomXattr, says: "fraction (0 to 1) of new descendant directories to hash over the ranks", page: "balancer",
		get: func(r *Rank, b []byte, in *cache.Inode, _ *wire.FragStat) []byte {
			return appendRule(in, b, randomXattr)
		}, set: &opSetRule},
	{name: sharedXattr, says: "1 spreads the entries over the ranks; reads as the number of ranks", page: "frags",
		get: func(r *Rank, b []byte, in *cache.Inode, _ *wire.FragStat) []byte {
			return strconv.AppendInt(b, int64(r.sharing(in.Ino())), 10)
		}, set: &opShare},
	quotaVxattr(wire.QuotaBytesXattr, "limit on rbytes, with an optional unit such as G; 0 removes it"),
	quotaVxattr(wire.QuotaFilesXattr, "limit on rentries; 0 removes it"),
}

// vxattrOf is nil if there is none of the name.
func vxattrOf(name string) *vxattr {
	if !strings.HasPrefix(name, "ceph.") {
		return nil
	}
	for i := range vxattrs {
		if vxattrs[i].name == name {
			return &vxattrs[i]
		}
	}
	return nil
}

// settable is what changes an xattr of the name in its own way; nil: it is changed as others are.
func settable(name string) *opDesc {
	if v := vxattrOf(name); v != nil {
		return v.set
	}
	return nil
}

func appendRctime(r *Rank, b []byte, in *cache.Inode, far *wire.FragStat) []byte {
	t := wire.MaxTime(in.Dir().Header.RCtime, wire.MaxTime(far.Ctime, in.Attr().Ctime))
	b = append(strconv.AppendInt(b, t.Sec, 10), '.')
	nsec := strconv.FormatUint(1e9+uint64(t.Nsec), 10)
	return append(b, nsec[1:]...)
}

// WriteVxattrs writes the table of docs/reference/vxattrs.md.
func WriteVxattrs(w io.Writer) error {
	var b strings.Builder
	b.WriteString("| name | value | writable | design |\n|---|---|---|---|\n")
	for _, v := range vxattrs {
		set := "–"
		if v.set != nil {
			set = "yes"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | [%s](../internals/%s.md) |\n", v.name, v.says, set, v.page, v.page)
	}
	_, err := io.WriteString(w, b.String())
	return err
}
