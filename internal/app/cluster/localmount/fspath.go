package localmount

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/wire"
)

const clusterXattr = "ceph.cluster_fsid"

// PathInFileSystem returns the path that --direct would take for a local directory. It returns "" unless that
// lies on a mount which tells the path.
func PathInFileSystem(dir string) string { return pathOfInode(dir, "0") }

// PathInCluster is PathInFileSystem for the mounts of one cluster. It fails if the mount is broken, so that
// nobody takes that mount for another cluster's.
func PathInCluster(dir, cluster string) (string, error) {
	id, err := toldXattr(dir, clusterXattr)
	if id != cluster {
		return "", err
	}
	summary, err := toldXattr(dir, wire.QuotaDirXattr+"0")
	return pathOfSummary(summary), err
}

// pathOfInode asks the mount of dir for the path of any directory, by its decimal number. 0 stands for dir.
func pathOfInode(dir, ino string) string {
	return pathOfSummary(xattrOf(dir, wire.QuotaDirXattr+ino))
}

func pathOfSummary(text string) string {
	summary, err := dirquota.Parse(text)
	if err != nil || !filepath.IsAbs(summary.Path) {
		return ""
	}
	return summary.Path
}

// xattrOf returns "" if the path does not tell the value.
func xattrOf(path, name string) string {
	value, _ := toldXattr(path, name) // a broken mount tells nothing either
	return value
}

// toldXattr is xattrOf with an error for a mount that is dead, evicted or cut off.
func toldXattr(path, name string) (string, error) {
	value := make([]byte, wire.MaxXattrValue)
	for {
		n, err := unix.Getxattr(path, name, value)
		switch {
		case err == nil:
			return string(value[:n]), nil
		case errors.Is(err, unix.EINTR):
		case slices.Contains([]error{unix.ENOTCONN, unix.ECONNABORTED, unix.EIO, unix.ETIMEDOUT}, err):
			return "", err
		default:
			return "", nil
		}
	}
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
	if !m.IsCapstan() {
		return Place{m.Dev, filepath.Join(m.Root, strings.TrimPrefix(dir, m.Point))}
	}
	live, below := cutSnapshot(dir)
	if cluster, top := xattrOf(live+"/", clusterXattr), PathInFileSystem(live+"/"); cluster != "" && top != "" {
		return Place{cluster, filepath.Join(top, below)}
	}
	return Place{}
}

// LivePlaceOf is PlaceOf for a directory of a snapshot that is mounted by itself, so that its path shows no .snap.
// It asks the mount of a live directory for the outermost ancestor that it knows, since those below may have moved.
func LivePlaceOf(dir, live string) Place {
	cluster := xattrOf(dir, clusterXattr)
	if cluster == "" || cluster != xattrOf(live, clusterXattr) {
		return Place{}
	}
	var place Place
	for at := dir; at != "/"; at = filepath.Dir(at) {
		ino := xattrOf(at, "ceph.snap.ino")
		if ino == "" {
			break
		}
		if top := pathOfInode(live, ino); top != "" {
			place = Place{cluster, filepath.Join(top, strings.TrimPrefix(dir, at))}
		}
	}
	return cmp.Or(placeBySubdir(cluster, dir), place)
}

// placeBySubdir also works if the mount's root has been deleted from the live tree. Only the mount's owner can ask
// for its subdirectory, and a bind mount shows another.
func placeBySubdir(cluster, dir string) Place {
	var status struct{ Spec struct{ Subdir string } }
	m, err := Containing(dir)
	if err != nil || m.Root != "/" {
		return Place{}
	}
	if Ask(context.Background(), ControlSocket(m.Dev), "status", &status) != nil || status.Spec.Subdir == "" {
		return Place{}
	}
	above, below := cutSnapshot(filepath.Join("/", status.Spec.Subdir, strings.TrimPrefix(dir, m.Point)))
	return Place{cluster, filepath.Join("/", above, below)}
}

// cutSnapshot returns the parts of a path around .snap/NAME.
func cutSnapshot(dir string) (above, below string) {
	above, snapshot, _ := strings.Cut(dir+"/", "/"+wire.SnapDirName+"/")
	_, below, _ = strings.Cut(snapshot, "/")
	return above, below
}

// Below reports whether p lies below another place, and is not that place itself.
func (p Place) Below(outer Place) bool {
	return p != Place{} && p != outer && p.fileSystem == outer.fileSystem &&
		strings.HasPrefix(p.path, strings.TrimSuffix(outer.path, "/")+"/")
}

// From returns the path of p from a place that it lies Below.
func (p Place) From(outer Place) string {
	return strings.TrimPrefix(p.path, strings.TrimSuffix(outer.path, "/")+"/")
}
