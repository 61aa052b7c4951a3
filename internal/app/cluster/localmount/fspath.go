package localmount

import (
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/wire"
)

// PathInFileSystem returns the path that --direct would take for a local directory. It returns "" unless that
// lies on a mount which tells the path.
func PathInFileSystem(dir string) string {
	value := make([]byte, wire.MaxXattrValue)
	n, err := unix.Getxattr(dir, wire.QuotaDirXattr+"0", value)
	if err != nil {
		return ""
	}
	summary, err := dirquota.Parse(string(value[:n]))
	if err != nil || !filepath.IsAbs(summary.Path) {
		return ""
	}
	return summary.Path
}

// Place is where a directory lies, through whichever mount it is reached. The zero Place is unknown.
type Place struct{ fileSystem, path string }

// PlaceOf takes an absolute path without symbolic links. For a directory in a snapshot, it returns the place that
// the directory had in the live tree.
func PlaceOf(dir string) Place {
	m, err := containing(dir)
	if err != nil || m == nil {
		return Place{}
	}
	if !m.isCapstan() {
		return Place{m.Dev, filepath.Join(m.Root, strings.TrimPrefix(dir, m.Point))}
	}
	live, snapshot, _ := strings.Cut(dir+"/", "/"+wire.SnapDirName+"/")
	_, below, _ := strings.Cut(snapshot, "/")
	cluster := make([]byte, wire.MaxName)
	n, err := unix.Getxattr(live+"/", "ceph.cluster_fsid", cluster)
	if top := PathInFileSystem(live + "/"); err == nil && top != "" {
		return Place{string(cluster[:n]), filepath.Join(top, below)}
	}
	return Place{}
}

// Below reports whether p lies below another place, and is not that place itself.
func (p Place) Below(outer Place) bool {
	return p != Place{} && p != outer && p.fileSystem == outer.fileSystem &&
		strings.HasPrefix(p.path, strings.TrimSuffix(outer.path, "/")+"/")
}
