package fuse

import (
	"sync"
	"sync/atomic"
)

const shardBits = 6

// byRequest is a table whose keys are the kernel's request numbers. Its shards have their own locks.
type byRequest[T any] struct {
	shards [1 << shardBits]shard[T]
}

type shard[T any] struct {
	mu      sync.Mutex
	entries map[uint64]*T
	_       [48]byte // fills a cache line
}

func (t *byRequest[T]) shard(unique uint64) *shard[T] {
	return &t.shards[unique*0x9e3779b97f4a7c15>>(64-shardBits)]
}

func (t *byRequest[T]) put(unique uint64, v *T) {
	s := t.shard(unique)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries == nil {
		s.entries = map[uint64]*T{}
	}
	s.entries[unique] = v
}

func (t *byRequest[T]) get(unique uint64) *T {
	s := t.shard(unique)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries[unique]
}

func (t *byRequest[T]) remove(unique uint64) *T {
	s := t.shard(unique)
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.entries[unique]
	delete(s.entries, unique)
	return v
}

// with calls fn under the entry's lock, with nil if there is none.
func (t *byRequest[T]) with(unique uint64, fn func(*T)) {
	s := t.shard(unique)
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(s.entries[unique])
}

// each calls fn for every entry, under its lock.
func (t *byRequest[T]) each(fn func(*T)) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		for _, v := range s.entries {
			fn(v)
		}
		s.mu.Unlock()
	}
}

// inFlight are the requests that were read and are not answered yet.
type inFlight struct {
	byRequest[job]
	over atomic.Bool // the connection has ended: later requests are interrupted at once
}
