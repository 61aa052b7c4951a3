package rstat

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// An edit of a subtree root concerns the watchers of its parent, at another rank. It changes the root's
// sums, so their report carries it there, through failovers and migrations. Where a rank cannot know
// which kind of change is unreported, it assumes an edit.

// editLagNs replaces the usual lag while an edit is unreported.
const editLagNs = 50e6

// noteRootEdit flags the next report of a directory, if that is a subtree root.
func (s *Tracker) noteRootEdit(ino wire.Ino) {
	if s.d.Subtrees.Get(ino).Is(record.Imported) {
		s.editedRoots[ino] = true
	}
}

// hurryRootEdit follows the queueing of a directory.
func (s *Tracker) hurryRootEdit(ino wire.Ino) {
	if s.editedRoots[ino] {
		s.d.Env.Timers.Advance(&s.due, s.d.Env.Now+editLagNs)
	}
}

// takeRootEdit returns the flag for a report.
func (s *Tracker) takeRootEdit(in *cache.Inode) bool {
	edited := s.editedRoots[in.Ino()]
	delete(s.editedRoots, in.Ino())
	return edited && in.Dir().Outward() != in.Rec.Rstat()
}

// Returning is called before an imported inode with these sums is linked into dn.
func (s *Tracker) Returning(dn *cache.Dentry, sums record.Rstat) {
	if dn.IsForeignDir() && dn.ForeignRstat().RChange != sums.RChange {
		s.RootEdited(dn)
	}
}
