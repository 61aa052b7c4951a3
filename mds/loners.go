package mds

import (
	"github.com/capstan-fs/capstan/internal/agenda"
	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// WatchLoner remembers an inode whose ideal loner changes by time alone. A rank that makes thousands of files a
// second has as many of them: each new file's only client is its loner for a second.
func (r cacheHost) WatchLoner(in *cache.Inode, at int64) {
	fs := in.EnsureFile()
	if fs.LonerAt == 0 || at < fs.LonerAt { // the turn that it has later counts no more
		fs.LonerAt = at
		r.loners.Add(at, in)
	}
}

// turnLoners lets the locks of inodes whose time has come look again, and returns when the next one's comes.
func (r *Rank) turnLoners() (next int64) {
	for r.loners.Next() <= r.env.Now {
		at, in := r.loners.Take()
		if in.File() == nil || in.File().LonerAt != at {
			continue
		}
		in.File().LonerAt = 0
		if !in.Dropped() {
			r.engine.Changed(in)
		}
	}
	return r.nextLoner()
}

// nextLoner is when turnLoners has something to do; 0: never.
func (r *Rank) nextLoner() int64 {
	if at := r.loners.Next(); at != agenda.Never {
		return at
	}
	return 0
}
