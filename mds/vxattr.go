package mds

import (
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// vxattr is what a directory is asked, or told, by an xattr that it has not: no list shows it, and no lock
// guards it. Names and forms are CephFS's, for scripts.
type vxattr struct {
	name  string
	says  string // its value, for people
	page  string // of docs/ that tells more
	get   func(b []byte, in *inode, far *wire.CopySays) []byte
	below bool    // it is a sum over all that lies below: what is on its way there is gathered first (gather.go)
	names bool    // it speaks of the directory's own names, of which other ranks may have some
	set   *opDesc // sets and removes it; nil: it cannot be set
}

// vxattrs are all of them.
var vxattrs = [...]vxattr{
	{name: "ceph.dir.entries", says: "names in the directory itself", page: "rstats", names: true,
		get: func(b []byte, in *inode, far *wire.CopySays) []byte {
			return strconv.AppendUint(b, in.dir.hdr.Entries+far.Entries, 10)
		}},
	{name: "ceph.dir.files", says: "… those of no directory", page: "rstats", names: true,
		get: func(b []byte, in *inode, far *wire.CopySays) []byte {
			return strconv.AppendUint(b, in.dir.hdr.Entries-in.dir.hdr.Subdirs+far.Entries-far.Subdirs, 10)
		}},
	{name: "ceph.dir.subdirs", says: "… those of directories", page: "rstats", names: true,
		get: func(b []byte, in *inode, far *wire.CopySays) []byte {
			return strconv.AppendUint(b, in.dir.hdr.Subdirs+far.Subdirs, 10)
		}},
	{name: "ceph.dir.rbytes", says: "sizes of all files and symlinks below", page: "rstats", below: true,
		get: func(b []byte, in *inode, _ *wire.CopySays) []byte {
			return strconv.AppendUint(b, in.dir.hdr.RBytes, 10)
		}},
	{name: "ceph.dir.rfiles", says: "how many there are: everything below that is no directory", page: "rstats", below: true,
		get: func(b []byte, in *inode, _ *wire.CopySays) []byte {
			return strconv.AppendUint(b, in.dir.hdr.RFiles, 10)
		}},
	{name: "ceph.dir.rsubdirs", says: "directories below, the directory itself included", page: "rstats", below: true,
		get: func(b []byte, in *inode, _ *wire.CopySays) []byte {
			return strconv.AppendUint(b, in.dir.hdr.RSubdirs+1, 10)
		}},
	{name: "ceph.dir.rentries", says: "rfiles + rsubdirs", page: "rstats", below: true,
		get: func(b []byte, in *inode, _ *wire.CopySays) []byte {
			return strconv.AppendUint(b, in.dir.hdr.RFiles+in.dir.hdr.RSubdirs+1, 10)
		}},
	{name: "ceph.dir.rctime", says: "seconds.nanoseconds of the newest change below", page: "rstats", below: true, names: true, get: appendRctime},
	{name: pinXattr, says: "the rank that is to own the directory and what is made below it; -1: whoever owns the one above", page: "ranks",
		get: func(b []byte, in *inode, _ *wire.CopySays) []byte {
			return strconv.AppendInt(b, int64(in.pinned())-1, 10)
		}, set: &opSetPin},
	{name: distributedXattr, says: "1: each directory in it goes to the rank that its number chooses; 0: not", page: "balancer",
		get: func(b []byte, in *inode, _ *wire.CopySays) []byte { return in.rule(b, distributedXattr) }, set: &opSetRule},
	{name: randomXattr, says: "the part, 0 to 1, of the new directories below it that go to other ranks", page: "balancer",
		get: func(b []byte, in *inode, _ *wire.CopySays) []byte { return in.rule(b, randomXattr) }, set: &opSetRule},
	{name: sharedXattr, says: "set to 1 or 0: whether all ranks may have some of its names; read: how many have", page: "frags",
		get: func(b []byte, in *inode, _ *wire.CopySays) []byte { return in.shared(b) }, set: &opShare},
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

func appendRctime(b []byte, in *inode, far *wire.CopySays) []byte {
	t := wire.MaxTime(in.dir.hdr.RCtime, wire.MaxTime(far.Ctime, in.attr().Ctime))
	b = append(strconv.AppendInt(b, t.Sec, 10), '.')
	nsec := strconv.FormatUint(1e9+uint64(t.Nsec), 10)
	return append(b, nsec[1:]...)
}

// WriteVxattrs writes the table of docs/reference/vxattrs.md.
func WriteVxattrs(w io.Writer) error {
	var b strings.Builder
	b.WriteString("| name | value | set | more |\n|---|---|---|---|\n")
	for _, v := range vxattrs {
		set := "–"
		if v.set != nil {
			set = "yes"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | [%s](%s.md) |\n", v.name, v.says, set, v.page, v.page)
	}
	_, err := io.WriteString(w, b.String())
	return err
}
