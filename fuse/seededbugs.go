package fuse

import "github.com/capstan-fs/capstan/internal/base/wrong"

// seedBugs installs this package's seeded bugs, if any bug is selected.
func (fs *fileSystem) seedBugs(bugs wrong.Set) {
	if bugs != 0 {
		fs.unlocker = buggyUnlocker{fs.unlocker, bugs}
	}
}

// buggyUnlocker drops too few locks or too many.
type buggyUnlocker struct {
	correct unlocker
	bugs    wrong.Set
}

func (u buggyUnlocker) unlockClosed(h *handle, owner uint64) {
	if !u.bugs.Has(wrong.CloseKeepsPosix) {
		u.correct.unlockClosed(h, owner)
	}
	if u.bugs.Has(wrong.CloseDropsOFD) {
		for _, other := range h.left() {
			u.correct.unlockClosed(h, other)
		}
	}
}

func (u buggyUnlocker) unlockReleased(h *handle) {
	if !u.bugs.Has(wrong.ReleaseKeeps) {
		u.correct.unlockReleased(h)
	}
}
