package fuse

import (
	"github.com/capstan-fs/capstan/internal/base/ino32"
	"github.com/capstan-fs/capstan/wire"
)

// shownIno is the st_ino of an inode.
func (fs *fileSystem) shownIno(ino wire.Ino) uint64 {
	shown := uint64(fs.c.ShownIno(ino))
	if fs.folds {
		return ino32.Fold(shown)
	}
	return shown
}

// unfold returns the open file that has a folded number, as /proc shows it, or 0.
func (fs *fileSystem) unfold(shown uint64) (ino wire.Ino) {
	fs.fhs.tab.each(func(h *handle) {
		if fs.shownIno(h.f.Ino()) == shown {
			ino = h.f.Ino()
		}
	})
	return ino
}

// resumeListing returns the cookie after which a reply begins, and what turns the cookies of its entries into offsets.
// The kernel sends one listing request of a handle at a time.
func (fs *fileSystem) resumeListing(h *handle, offset uint64) (cookie uint64, offsetOf func(cookie uint64) uint64) {
	if !fs.folds {
		return offset, func(cookie uint64) uint64 { return cookie }
	}
	if h.offsets == nil {
		h.offsets = &ino32.Offsets{}
	}
	return h.offsets.Resume(offset), h.offsets.Next
}
