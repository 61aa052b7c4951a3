package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// MountArgs fits a mount to its key, which may be nil. Without a subdir it mounts the key's path,
// and a read-only key mounts read-only. If it may take snapshots, the kernel must pass a mkdir on, so
// the ranks alone refuse its changes. subdir is relative to the root of the file system.
func MountArgs(id *wire.Identity, subdir string, options []string) (string, []string, error) {
	if id == nil {
		return subdir, options, nil
	}
	if id.ReadOnly && id.Snapshots {
		options = append(slices.Clip(options), "noatime")
	} else if id.ReadOnly {
		options = append(slices.Clip(options), "ro")
	}
	if subdir == "" {
		return strings.TrimPrefix(id.Path, "/"), options, nil
	}
	if path := "/" + strings.TrimPrefix(subdir, "/"); !strings.HasPrefix(path+"/", id.Path+"/") {
		return "", nil, fmt.Errorf("permission denied: key %q is limited to %s, and %s is outside it", id.Name, id.Path, path)
	}
	return subdir, options, nil
}
