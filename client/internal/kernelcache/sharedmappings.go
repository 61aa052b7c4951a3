package kernelcache

import (
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
)

// A mutex in a mapped file works within one kernel, and a program that waits for another host there waits for ever.
// The mount cannot see such a mutex, so it names the files in which there may be one.

// maxSharedMappings limits the paths that are kept.
const maxSharedMappings = 64

// sharedMappings are the latest files that were changed through a mapping while another host had them open.
type sharedMappings struct {
	mu    sync.Mutex
	paths []string
}

// add reports whether the path is new. The oldest makes room for it.
func (s *sharedMappings) add(path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.paths, path) {
		return false
	}
	if len(s.paths) == maxSharedMappings {
		s.paths = slices.Delete(s.paths, 0, 1)
	}
	s.paths = append(s.paths, path)
	return true
}

// noteIfShared follows a write-back of mapped pages.
func (c *Cache) noteIfShared(m *inode.Mapping) {
	if m.Inode.Cap.Issued()&(caps.FileBuffer|caps.FileExcl) != 0 || !m.NoteShared() {
		return
	}
	if path := m.Inode.Path(); c.sharedMappings.add(path) {
		c.env.Log.Warn().Str("file", path).Msg("this file is changed through a mapping while another host has it open: " +
			"a lock in the mapped bytes, as LMDB has, holds on one host only and can hang (docs/reference/guarantees.md)")
	}
}

// SharedMappings lists the files that were changed through a mapping while another host had them open.
func (c *Cache) SharedMappings() []string {
	s := &c.sharedMappings
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string{}, s.paths...)
}
