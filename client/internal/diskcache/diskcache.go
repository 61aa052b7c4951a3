// Package diskcache keeps file data on a local disk; see docs/internals/data.md.
//
// An entry is one block of one version of a file, so it never changes and is never invalidated. The
// disk is not trusted: whatever it fails to deliver whole and in time is read from the OSDs.
package diskcache

import (
	"errors"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/singleflight"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	blockBytes = 1 << 20
	// maxCalls bounds the threads that a hung disk can block.
	maxCalls = 128
	// patience is how long a read, and so a revoke, waits for the disk.
	patience = 2 * time.Second
	// rest is how long a disk is left alone after it has failed, and the least time between warnings.
	rest = 10 * time.Second
)

var errSlow = errors.New("the disk does not answer")

// Config describes a cache.
type Config struct {
	Dir    string
	Size   int64  // limits the entries of all this user's mounts in Dir; 0: only the disk does
	Secret []byte // without which no entry can be found or read
}

// Stats count bytes of file data, and failures of the disk.
type Stats struct{ Hit, Missed, Stored, Errors uint64 }

// Cache is one mount's view of a cache directory, which other processes may use too.
type Cache struct {
	secret []byte
	store  *store
	log    zerolog.Logger

	calls chan struct{}
	fills singleflight.Group

	noReads, noWrites, noWarnings pause
	hit, missed, stored, failures atomic.Uint64
}

type pause struct{ until atomic.Pointer[time.Time] }

func (p *pause) begin() { p.until.Store(new(time.Now().Add(rest))) }

func (p *pause) active() bool {
	until := p.until.Load()
	return until != nil && time.Now().Before(*until)
}

// New returns a cache, even if its disk is unusable for now.
func New(cfg Config, log zerolog.Logger) *Cache {
	c := &Cache{secret: cfg.Secret, log: log.With().Str("cache_dir", cfg.Dir).Logger(), calls: make(chan struct{}, maxCalls)}
	c.store = newStore(cfg.Dir, cfg.Size, c.warn)
	c.store.tidy() // the size may be lower than before
	return c
}

// Stats accepts nil.
func (c *Cache) Stats() Stats {
	if c == nil {
		return Stats{}
	}
	return Stats{c.hit.Load(), c.missed.Load(), c.stored.Load(), c.failures.Load()}
}

// Object is one object of one version of a file.
type Object struct {
	Ino            wire.Ino
	Version, Index uint64
	Size           uint64 // up to which it can have data
	// Fetch reads from the OSDs. Its result is short if a hole follows.
	Fetch func(extent.Range) ([]byte, error)
	// Current reports whether the file still has the version.
	Current func() bool
}

// Read returns a range of an object in a msgr.Buffer, with zeros for holes. Its errors are Fetch's.
func (c *Cache) Read(obj *Object, r extent.Range) ([]byte, error) {
	out := msgr.Buffer(int(r.Len()))
	for off := r.Off; off < r.End; {
		start := off / blockBytes * blockBytes
		end := min(r.End, start+blockBytes)
		if err := c.readBlock(obj, start, off-start, out[off-r.Off:end-r.Off]); err != nil {
			return nil, err
		}
		off = end
	}
	return out, nil
}

// Stored returns how many bytes of a range of an object are on the disk. It does not read them, so a
// damaged entry may count. What a failing disk does not confirm does not count.
func (c *Cache) Stored(obj *Object, r extent.Range) (bytes uint64) {
	for start := r.Off / blockBytes * blockBytes; start < r.End && !c.noReads.active(); start += blockBytes {
		var found bool
		name, size := newKey(c.secret, obj, start).name, sealedSize(min(blockBytes, obj.Size-start))
		err := c.call(func() (err error) {
			found, err = c.store.has(name, size)
			return err
		})
		if err != nil {
			c.warn(err)
		} else if found {
			bytes += min(r.End, start+blockBytes) - max(r.Off, start)
		}
	}
	return bytes
}

// readBlock fills to from the block that begins at start.
func (c *Cache) readBlock(obj *Object, start, off uint64, to []byte) error {
	key := newKey(c.secret, obj, start)
	if c.load(key, off, to) {
		c.hit.Add(uint64(len(to)))
		return nil
	}
	c.missed.Add(uint64(len(to)))
	if !c.noWrites.active() {
		block, err, _ := c.fills.Do(key.name, func() (any, error) { return c.fill(obj, start, key) })
		if data, ok := block.([]byte); ok && err == nil {
			clear(to[copy(to, data[min(off, uint64(len(data))):]):])
			return nil
		} // else the failure may concern only another part of the block
	}
	data, err := obj.Fetch(extent.At(start+off, len(to)))
	clear(to[copy(to, data):])
	return err
}

// load reports whether it has filled to from the disk.
func (c *Cache) load(key entryKey, off uint64, to []byte) bool {
	if c.noReads.active() {
		return false
	}
	var sealed []byte
	from, n := sealedRange(off, len(to))
	err := c.call(func() (err error) {
		sealed, err = c.store.read(key.name, from, n)
		return err
	})
	if err == nil {
		err = key.open(to, off, sealed)
		msgr.Recycle(sealed)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.warn(err)
	}
	return err == nil
}

// fill fetches a block and stores it. The reader waits for that, so that nothing queues.
func (c *Cache) fill(obj *Object, start uint64, key entryKey) ([]byte, error) {
	r := extent.Between(start, min(start+blockBytes, obj.Size))
	data, err := obj.Fetch(r)
	if err != nil || !obj.Current() {
		return data, err
	}
	sealed := key.seal(data, int(r.Len()))
	switch err := c.call(func() error { return c.store.write(key.name, sealed) }); {
	case err == nil:
		c.stored.Add(r.Len())
		msgr.Recycle(sealed)
	case errors.Is(err, errFull): // eviction is under way
	default:
		c.noWrites.begin()
		c.warn(err)
	}
	return data, nil
}

// call runs f, which uses the disk. After errSlow, f may still be running.
func (c *Cache) call(f func() error) error {
	limit, result := time.NewTimer(patience), make(chan error, 1)
	defer limit.Stop()
	for calls := c.calls; ; calls = nil {
		select {
		case calls <- struct{}{}:
			go func() { result <- f(); <-c.calls }()
		case err := <-result:
			return err
		case <-limit.C:
			c.noReads.begin()
			c.noWrites.begin()
			return errSlow
		}
	}
}

func (c *Cache) warn(err error) {
	c.failures.Add(1)
	if !c.noWarnings.active() {
		c.noWarnings.begin()
		c.log.Warn().Err(err).Msg("the disk cache has failed; reading from the OSDs")
	}
}
