package treecopy

import (
	"encoding/binary"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
)

// hardLinks remembers where the files with several names were first met, until all their names have been.
type hardLinks struct {
	firsts     table[firstName]
	remember   bool         // also beyond that, because a name may be met twice
	unfinished atomic.Int64 // files of which some names have not been met

	mu   sync.Mutex
	busy map[string]chan struct{} // the files that a job is handling
}

type firstName struct {
	Path []byte // not a string, which JSON would make valid UTF-8
	Copy inodeID
	Left uint64 // names not yet met
}

func (f firstName) size() int { return len(f.Path) }

func (f firstName) split() (dirs []string, base string) {
	names := strings.Split(string(f.Path), "/")
	return names[:len(names)-1], names[len(names)-1]
}

// handle calls first until that has returned a copy of src, and later for the names after that.
func (h *hardLinks) handle(d *dir, name string, src *node, first func() (*inodeID, error), later func(firstName) error) error {
	if src.Nlink < 2 {
		_, err := first()
		return err
	}
	key := linkKey(src)
	unlock := h.lock(key)
	known, found, err := h.firsts.get(key)
	if err == nil && found && string(known.Path) != d.path(name) {
		if known.Left--; known.Left == 0 {
			h.unfinished.Add(-1)
		}
		if known.Left == 0 && !h.remember {
			h.firsts.forget(key)
		} else {
			err = h.firsts.put(key, known)
		}
		unlock()
		return errors.Join(err, later(known))
	}
	defer unlock()
	if err != nil {
		return err
	}
	id, err := first()
	if id != nil {
		h.unfinished.Add(1)
		err = errors.Join(err, h.firsts.put(key, firstName{[]byte(d.path(name)), *id, uint64(src.Nlink) - 1}))
	}
	return err
}

// linkKey includes the size and time, because a live source can reuse an inode number for another file.
func linkKey(src *node) string {
	var key []byte
	for _, n := range []uint64{src.Dev, src.Ino, uint64(src.Size), uint64(src.Mtim.Nano())} {
		key = binary.BigEndian.AppendUint64(key, n)
	}
	return string(key)
}

func (h *hardLinks) lock(key string) (unlock func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for other := h.busy[key]; other != nil; other = h.busy[key] {
		h.mu.Unlock()
		<-other
		h.mu.Lock()
	}
	if h.busy == nil {
		h.busy = map[string]chan struct{}{}
	}
	done := make(chan struct{})
	h.busy[key] = done
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.busy, key)
		close(done)
	}
}
