package client

import (
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// seededBugs has the client's seeded bugs that show in the results of calls (internal/base/wrong). It
// exists only if a bug is selected. On nil, has and the hooks that begin with "before" do nothing.
type seededBugs struct {
	c        *Client
	writes   atomic.Uint64
	entries  staleCache[staleName, Entry] // Ino 0: ENOENT
	attrs    staleCache[wire.Ino, Attr]
	xattrs   staleCache[wire.Ino, []wire.KV]
	listings staleCache[wire.Ino, []wire.DirEntry]
}

type staleName struct {
	dir  wire.Ino
	name string
}

// staleCache lets a seeded bug repeat an answer for one second, whatever the caps say.
type staleCache[K comparable, V any] struct{ answers sync.Map }

type staleAnswer[V any] struct {
	value V
	at    time.Time
}

func (s *staleCache[K, V]) get(key K) (V, bool) {
	stored, _ := s.answers.Load(key)
	a, ok := stored.(staleAnswer[V])
	return a.value, ok && time.Since(a.at) < time.Second
}

// put does not replace or extend an answer that has yet to expire.
func (s *staleCache[K, V]) put(key K, value V) {
	if _, ok := s.get(key); !ok {
		s.answers.Store(key, staleAnswer[V]{value, time.Now()})
	}
}

func (c *Client) seedBugs() {
	if c.cfg.Wrong == 0 {
		return
	}
	b := &seededBugs{c: c}
	// The bugs are those of a mount that sees its own changes and misses those of others.
	c.bugs, c.sessions.Mutating = b, func() {
		for _, answers := range []*sync.Map{&b.entries.answers, &b.attrs.answers, &b.xattrs.answers, &b.listings.answers} {
			answers.Clear()
		}
		b.writes.Store(0)
	}
}

func (b *seededBugs) has(f wrong.Fault) bool { return b != nil && b.c.cfg.Wrong.Has(f) }

func (b *seededBugs) lookup(k *Caller, dir wire.Ino, name string) (Entry, error) {
	e, stale := b.entries.get(staleName{dir, name})
	if stale && e.Ino == 0 {
		return e, syscall.ENOENT
	}
	found := false
	if stale {
		b.c.cached(e.Ino, func(in *inode.Inode) {
			found = true
			in.Kernel.RefStale()
			in.Reconsider()
		})
	}
	if found {
		return e, nil
	}
	e, err := b.c.lookup(k, dir, name)
	if b.has(wrong.EnoentKept) && err == syscall.ENOENT || b.has(wrong.NameKept) && err == nil {
		b.entries.put(staleName{dir, name}, e)
	}
	return e, err
}

// write loses, misplaces or tears some writes.
func (b *seededBugs) write(k *Caller, f *File, data []byte, off uint64, fl WriteFlags) (int, error) {
	c := b.c
	b.attrs.answers.Clear()
	switch count := b.writes.Add(1); {
	case fl.FromMmap:
	case b.has(wrong.LostWrite) && !fl.Append && count%7 == 0:
		return len(data), nil
	case b.has(wrong.AppendOldEnd) && fl.Append:
		c.cached(f.Ino(), func(in *inode.Inode) { off, fl.Append = in.Attr.Size, false })
	case b.has(wrong.TornAppend) && fl.Append && len(data) > 1:
		half := len(data) / 2
		n, err := c.write(k, f, data[:half], 0, fl)
		if err != nil {
			return n, err
		}
		time.Sleep(200 * time.Microsecond) // let other appends in between
		m, err := c.write(k, f, data[half:], 0, fl)
		return n + m, err
	}
	return c.write(k, f, data, off, fl)
}

// beforeUnlink truncates a file that is about to lose its last link.
func (b *seededBugs) beforeUnlink(k *Caller, dir wire.Ino, name string) {
	if !b.has(wrong.UnlinkFrees) {
		return
	}
	e, err := b.c.Lookup(k, dir, name)
	if err != nil {
		return // the unlink reports it
	}
	defer b.c.Forget(e.Ino, 1)
	if e.Attr.Mode&syscall.S_IFMT == syscall.S_IFREG && e.Attr.Nlink == 1 {
		_, _ = b.c.Setattr(k, e.Ino, SetAttr{Set: wire.SetSize}) // the unlink proceeds either way
	}
}

// beforeRename unlinks the target, so that its name is missing for a moment.
func (b *seededBugs) beforeRename(k *Caller, dir wire.Ino, name string, flags uint32) {
	if b.has(wrong.RenameGap) && flags == 0 && b.c.Unlink(k, dir, name) == nil {
		time.Sleep(time.Millisecond)
	}
}
