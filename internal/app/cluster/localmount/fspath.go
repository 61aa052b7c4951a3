package localmount

import (
	"path/filepath"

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
