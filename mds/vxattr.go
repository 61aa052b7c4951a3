package mds

import (
	"fmt"
	"io"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/wire"
)

// vxattrs documents the virtual xattrs: their values, and the pages that tell more.
var vxattrs = [...]struct{ name, says, page string }{
	{"ceph.dir.entries", "entries in the directory", "quotas"},
	{"ceph.dir.files", "non-directories in the directory", "quotas"},
	{"ceph.dir.subdirs", "subdirectories in the directory", "quotas"},
	{"ceph.dir.rbytes", "total size of files and symlinks in the subtree", "quotas"},
	{"ceph.dir.rfiles", "non-directories in the subtree", "quotas"},
	{"ceph.dir.rsubdirs", "directories in the subtree, including itself", "quotas"},
	{"ceph.dir.rentries", "rfiles + rsubdirs", "quotas"},
	{"ceph.dir.rctime", "latest ctime in the subtree, as seconds.nanoseconds", "quotas"},
	{"ceph.dir.rchange", "a token that changes with every change in the subtree, whatever the clocks say", "quotas"},
	{"ceph.dir.rxattrbytes", "total size of the names and values of xattrs and ACLs in the subtree, and what users' snapshots keep under a quota", "quotas"},
	{"ceph.dir.rlinks", "hard links of the subtree's files beyond their first", "quotas"},
	{"ceph.dir.pin", "rank that serves the subtree; -1 follows the parent", "ranks"},
	{"ceph.dir.pin.distributed", "1 hashes the subdirectories over the ranks", "ranks"},
	{"ceph.dir.pin.random", "fraction (0 to 1) of new descendant directories to hash over the ranks", "ranks"},
	{"ceph.dir.pin.shared", "1 spreads the entries over the ranks; reads as the number of ranks", "ranks"},
	{"ceph.dir.audit", "1, 0 or inherited; only `capstan audit` may set it", "recovery"},
	{wire.QuotaBytesXattr, "limit on rbytes + rxattrbytes, with an optional unit such as G; 0 removes it", "quotas"},
	{wire.QuotaFilesXattr, "limit on rentries + rlinks; 0 removes it", "quotas"},
	{dirquota.SoftBytesXattr, "a lower limit that may be exceeded for the grace period; needs max_bytes", "quotas"},
	{dirquota.SoftFilesXattr, "the same for files; needs max_files", "quotas"},
}

// WriteVxattrs writes the table of docs/reference/vxattrs.md.
func WriteVxattrs(w io.Writer) error {
	var b strings.Builder
	b.WriteString("| name | value | writable | design |\n|---|---|---|---|\n")
	r := New(Config{})
	for _, v := range vxattrs {
		set := "–"
		if r.ops.Vxattr(v.name).Set != nil {
			set = "yes"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | [%s](../internals/%s.md) |\n", v.name, v.says, set, v.page, v.page)
	}
	_, err := io.WriteString(w, b.String())
	return err
}
