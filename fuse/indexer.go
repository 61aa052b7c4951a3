package fuse

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/fuse/internal/thread"
)

// indexers are the names of updatedb, cut to 15 bytes as the kernel does.
var indexers = []string{"updatedb", "updatedb.plocat", "updatedb.mlocat"}

// barsIndexer reports whether updatedb opens the mount's root. Each host would otherwise walk the whole
// file system every night: updatedb leaves out only the types that its own configuration lists.
func (fs *fileSystem) barsIndexer(h *fuse.InHeader) bool {
	return h.NodeId == fs.places.top && thread.Runs(h.Pid, indexers...)
}
