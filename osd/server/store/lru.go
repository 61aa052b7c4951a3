package store

import "github.com/capstan-fs/capstan/internal/base/chain"

// maxCachedRefs limits the block references of unchanged objects to 128 MiB.
const maxCachedRefs = 8 << 20

// objectLRU lists the unchanged objects in memory, oldest first.
type objectLRU struct {
	chain.List[object, *object]
	refs int
}

func (l *objectLRU) Add(o *object) {
	l.List.Add(o)
	l.refs += cap(o.refs)
}

func (l *objectLRU) Remove(o *object) {
	l.List.Remove(o)
	l.refs -= cap(o.refs)
}
