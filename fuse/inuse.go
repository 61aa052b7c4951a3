package fuse

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Uses reports whether the kernel has a deleted inode for another reason than a cached name.
func (n *notifier) Uses(ino wire.Ino, isDir bool) bool {
	if isDir {
		return slices.ContainsFunc(n.places.nodes(ino), n.usesDir)
	}
	if !n.has(uint64(ino)) {
		return false
	}
	n.Prune(ino)
	return (n.Prunes() || n.DropNames(ino)) && n.has(uint64(ino))
}

// usesDir drops the name, because the cached names below a directory keep it from being pruned.
func (n *notifier) usesDir(node uint64) bool { return n.dropDirNode(node) == nil && n.has(node) }

// DropDir lets the kernel forget a deleted directory.
func (n *notifier) DropDir(ino wire.Ino) error {
	for _, node := range n.places.nodes(ino) {
		if err := n.dropDirNode(node); err != nil {
			return err
		}
	}
	return nil
}

func (n *notifier) dropDirNode(node uint64) error {
	at, named := n.places.placeOf(node)
	if !named {
		return nil
	}
	if err := n.dev.dropName(at); err != nil {
		return err
	}
	n.places.removed(node)
	return nil
}

// has reports whether the kernel has a node now. A FORGET would tell only later.
func (n *notifier) has(node uint64) bool {
	b := invalInode(node, -1, 0)
	return n.dev.notify(b[:]) == nil
}

// placeOf returns the name under which the kernel has a directory.
func (t *places) placeOf(node uint64) (place, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.all[node]
	if s == nil || t.at[s.at] != node {
		return place{}, false
	}
	return s.at, true
}
