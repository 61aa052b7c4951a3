package weakdisk

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
)

const (
	// PageBytes is the unit in which a disk is addressed by page, and becomes unreadable.
	PageBytes = 4096
	// SectorBytes is the unit that is written atomically.
	SectorBytes = 512
)

// undoLog has the earlier content of the pages that were written since some point in time.
type undoLog map[int64][]byte

// Medium is a disk's content. Writes go to the image at once, and are undone if they turn out to be lost.
// Its exported methods are the calls of package net/rpc.
type Medium struct {
	image *os.File

	mu         sync.Mutex
	unflushed  undoLog
	sinceMark  undoLog // nil without a mark
	powerless  bool
	unreadable map[int64]bool
}

func newMedium(image *os.File) *Medium {
	return &Medium{image: image, unflushed: undoLog{}, unreadable: map[int64]bool{}}
}

func (m *Medium) read(dst []byte, off int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for page := off / PageBytes; page*PageBytes < off+int64(len(dst)); page++ {
		if m.unreadable[page] {
			return syscall.EIO
		}
	}
	_, err := m.image.ReadAt(dst, off)
	return err
}

func (m *Medium) write(data []byte, off int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	first, end := off/PageBytes, (off+int64(len(data))+PageBytes-1)/PageBytes
	before := make([]byte, (end-first)*PageBytes)
	if _, err := m.image.ReadAt(before, first*PageBytes); err != nil {
		return err
	}
	for page := first; page < end; page++ {
		for _, log := range []undoLog{m.unflushed, m.sinceMark} {
			if log != nil && log[page] == nil {
				log[page] = before[(page-first)*PageBytes:][:PageBytes]
			}
		}
		delete(m.unreadable, page) // a disk remaps a bad sector when it is written
	}
	_, err := m.image.WriteAt(data, off)
	return err
}

func (m *Medium) flush() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.powerless {
		clear(m.unflushed)
	}
}

// CutPower decides which unflushed sectors survive, and counts the others. Later writes seem to succeed,
// and none of them survives.
func (m *Medium) CutPower(seed uint64, dropped *int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.powerless = true
	chance := rand.New(rand.NewPCG(seed, 0))
	for _, page := range slices.Sorted(maps.Keys(m.unflushed)) {
		survivor := slices.Clone(m.unflushed[page])
		fate := chance.IntN(3) // lost, kept or torn
		for at := int64(0); at < PageBytes; at += SectorBytes {
			if fate == 0 || fate == 2 && chance.IntN(2) == 0 {
				*dropped++
			} else if _, err := m.image.ReadAt(survivor[at:][:SectorBytes], page*PageBytes+at); err != nil {
				return err
			}
		}
		m.unflushed[page] = survivor
	}
	return nil
}

// RestorePower leaves what has survived CutPower.
func (m *Medium) RestorePower(bool, *bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	err := m.undo(m.unflushed, slices.Collect(maps.Keys(m.unflushed)))
	clear(m.unflushed)
	m.powerless = false
	return err
}

func (m *Medium) undo(log undoLog, pages []int64) (err error) {
	for _, page := range pages {
		_, writeErr := m.image.WriteAt(log[page], page*PageBytes)
		err = errors.Join(err, writeErr)
	}
	return err
}

// Mark sets the time to which Rewind goes back, or without on forgets it.
func (m *Medium) Mark(on bool, _ *bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sinceMark = nil
	if on {
		m.sinceMark = undoLog{}
	}
	return nil
}

// Written lists the pages that were written since the mark, in order.
func (m *Medium) Written(_ bool, pages *[]int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	*pages = slices.Sorted(maps.Keys(m.sinceMark))
	return nil
}

// Rewind gives some of those pages the content that they had at the mark.
func (m *Medium) Rewind(pages []int64, _ *bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.undo(m.sinceMark, pages)
}

// FlipBit changes the byte at off.
func (m *Medium) FlipBit(off int64, _ *bool) error {
	b := []byte{0}
	if _, err := m.image.ReadAt(b, off); err != nil {
		return err
	}
	b[0] ^= 1
	_, err := m.image.WriteAt(b, off)
	return err
}

// ZeroSector clears the sector that contains off.
func (m *Medium) ZeroSector(off int64, _ *bool) error {
	_, err := m.image.WriteAt(make([]byte, SectorBytes), off/SectorBytes*SectorBytes)
	return err
}

// MakeUnreadable fails the reads of the page that contains off, until that is written.
func (m *Medium) MakeUnreadable(off int64, _ *bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unreadable[off/PageBytes] = true
	return nil
}
