package pathread

import (
	"bytes"
	"time"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// keepNs is how long a sample stays without being read.
	keepNs = int64(10 * time.Minute)
	// sampleOverhead is the memory of a sample besides its data.
	sampleOverhead = 256
	// maxExpired is how many samples one tick drops.
	maxExpired = 4096
)

// Samples keeps the results of batches in memory, for the next epoch of a training job.
//
// An epoch reads each sample once, in random order. Replacing a sample would only drop one that may still
// be due in this epoch. So a full cache takes nothing, until samples have expired.
type Samples struct {
	limit int64

	mu    lock.Leaf // guards the fields below
	byKey map[sampleKey]*sample
	byUse chain.List[sample, *sample]
	stats SampleStats
}

// SampleStats are in bytes.
type SampleStats struct {
	Memory int64
	Hit    uint64
}

// sampleKey names bytes that never change, because it has the file's content version (CV).
type sampleKey struct {
	ino     wire.Ino
	version uint64
	extent.Range
}

type sample struct {
	chain.Links[sample]
	key    sampleKey
	data   []byte
	usedAt int64
}

func (k sampleKey) memory() int64 { return int64(k.Len()) + sampleOverhead }

// NewSamples returns a cache of at most limit bytes. With 0 it keeps nothing.
func NewSamples(limit int64) *Samples {
	return &Samples{limit: limit, byKey: map[sampleKey]*sample{}}
}

// get returns data that the caller must not change, or nil.
func (c *Samples) get(key sampleKey, now int64) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.byKey[key]
	if s == nil {
		return nil
	}
	s.usedAt = now
	c.byUse.Remove(s)
	c.byUse.Add(s)
	c.stats.Hit += key.Len()
	return s.data
}

// put keeps a copy of data if there is room.
func (c *Samples) put(key sampleKey, data []byte, now int64) {
	if c.Stats().Memory+key.memory() > c.limit {
		return
	}
	s := &sample{key: key, data: bytes.Clone(data), usedAt: now}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[key] != nil || c.stats.Memory+key.memory() > c.limit { // another worker was faster
		return
	}
	c.byKey[key] = s
	c.byUse.Add(s)
	c.stats.Memory += key.memory()
}

// Tick drops samples that have not been read for keepNs.
func (c *Samples) Tick(now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range maxExpired {
		s := c.byUse.First()
		if s == nil || now-s.usedAt < keepNs {
			return
		}
		c.byUse.Remove(s)
		delete(c.byKey, s.key)
		c.stats.Memory -= s.key.memory()
	}
}

// Stats returns the present figures.
func (c *Samples) Stats() SampleStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stats
}
