package scratch

import (
	"fmt"
	"sync"

	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

// About a million files are remembered. The other links of further ones stay until a later purge.
const (
	linkShards   = 4099 // a prime, since the inode numbers of a directory often have a stride
	maxShardSize = 256
)

// linkTimes has the ctimes that the purge itself gave to files with further links. Otherwise the
// removal of one name would count as a use, and save the others.
type linkTimes [linkShards]linkShard

// linkShard is locked from the check of a name to its note, so that the links of a file take turns.
type linkShard struct {
	sync.Mutex
	ctimes map[wire.Ino]wire.Time
}

func (l *linkTimes) lock(ino wire.Ino) *linkShard {
	s := &l[ino%linkShards]
	s.Lock()
	return s
}

// note follows an unlink.
func (s *linkShard) note(c *vfs.Call, file *candidate) error {
	ino := file.Unused.Ino
	delete(s.ctimes, ino)
	if file.attr.Nlink <= 1 || len(s.ctimes) >= maxShardSize {
		return nil
	}
	switch attr, err := c.Client.Getattr(c.K, ino); {
	case inowalk.Gone(err):
	case err != nil:
		return fmt.Errorf("its other links stay: %w", err)
	case s.ctimes == nil:
		s.ctimes = map[wire.Ino]wire.Time{ino: attr.Ctime}
	default:
		s.ctimes[ino] = attr.Ctime
	}
	return nil
}
