package fuse

import (
	"errors"
	"sync"
	"syscall"

	"github.com/rs/zerolog"
)

const (
	onePassKept   = 8192    // names that the kernel keeps; a walk has listed fewer ahead of its visits
	onePassBatch  = 512     // names that are dropped at a time
	onePassQueued = 1 << 20 // beyond these, a name stays until the kernel is short of memory
)

// onePass implements the option one_pass. The kernel keeps every inode that it has seen until memory is
// short, and the mount must keep those too. So onePass drops all but the newest names, which works on
// kernels without NOTIFY_PRUNE too. A nil *onePass does nothing.
type onePass struct {
	drop func(place) error
	log  zerolog.Logger

	mu       sync.Mutex
	names    []place // the oldest first
	dropping bool
}

// shown records an entry that the kernel is about to get. It must not wait for a drop, which may itself
// wait for the request that is being answered (F5).
func (p *onePass) shown(at place) {
	if p == nil || at.name == "." || at.name == ".." {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.names) < onePassQueued {
		p.names = append(p.names, at)
	}
	if !p.dropping && len(p.names) >= onePassKept+onePassBatch {
		p.dropping = true
		go p.dropOldest()
	}
}

func (p *onePass) dropOldest() {
	for batch := p.nextBatch(); batch != nil; batch = p.nextBatch() {
		for _, at := range batch {
			if err := p.drop(at); err != nil && !errors.Is(err, syscall.ENODEV) { // ENODEV: unmounted
				p.log.Debug().Err(err).Msg("the kernel keeps a name despite one_pass")
			}
		}
	}
}

// nextBatch returns nil, and ends the dropping, once few names are left.
func (p *onePass) nextBatch() (batch []place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dropping = len(p.names) >= onePassKept+onePassBatch; p.dropping {
		batch, p.names = p.names[:onePassBatch], p.names[onePassBatch:]
	}
	return batch
}
