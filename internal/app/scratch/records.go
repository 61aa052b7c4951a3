package scratch

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

var errOwnRecords = errors.New("it holds Capstan's own records, which a purge never deletes")

// records has the directories with Capstan's own records, as far as the key reaches them.
type records struct {
	root    wire.Ino
	volumes wire.Ino
}

// findRecords refuses a purge that begins among the records.
func findRecords(c *vfs.Call, top wire.Ino) (r records, _ error) {
	switch keyPath := components(c.RootPath); {
	case len(keyPath) == 0:
		r.root = c.Root().Ino
	case slices.Contains(ownrecords.Trees(), keyPath[0]):
		return r, errOwnRecords
	case slices.Equal(keyPath, []string{ownrecords.Volumes}):
		return records{volumes: c.Root().Ino}, nil
	default:
		return r, nil
	}
	trees := map[wire.Ino]bool{}
	for _, name := range append(ownrecords.Trees(), ownrecords.Volumes) {
		e, err := c.Client.Lookup(c.K, r.root, name)
		c.Hold(e)
		switch {
		case inowalk.Gone(err):
		case err != nil:
			return r, fmt.Errorf("look for /%s: %w", name, err)
		case e.Attr.Mode&syscall.S_IFMT != syscall.S_IFDIR:
		case name == ownrecords.Volumes:
			r.volumes = e.Ino
		default:
			trees[e.Ino] = true
		}
	}
	if len(trees) == 0 {
		return r, nil
	}
	inside, err := anyAbove(c, top, func(dir wire.Ino) bool { return trees[dir] })
	if inside {
		return r, errOwnRecords
	}
	return r, err
}

// includes reports whether an entry is a record, or a tree of records. The directory of a volume is entered.
func (r records) includes(dir wire.Ino, name string, isDir bool) bool {
	return dir == r.root && isDir && slices.Contains(ownrecords.Trees(), name) || dir == r.volumes && !isDir
}
