package namespace

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/holds"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Strays purges inodes without links. The stray directories are the durable queue: a dentry stays
// there until no client can use the inode and its objects are deleted. So a crash only makes the
// rank's next holder delete again what may be gone.
type Strays struct {
	*purge.Queue
	Holds    *holds.Holds
	tree     *Tree
	sessions *sessions.Table
	// doubtful were strays when the rank started on metadata that may be older. The newer copy may have linked them.
	doubtful map[wire.Ino]*cache.Inode
}

// maxDoubtful limits the removed directories that wait for the confirmation of the metadata.
const maxDoubtful = 10_000

// NewStrays returns an empty queue.
func NewStrays(tree *Tree, table *sessions.Table, data purge.IO) *Strays {
	s := &Strays{tree: tree, sessions: table, doubtful: map[wire.Ino]*cache.Inode{}}
	s.Queue = purge.NewQueue(data, s)
	return s
}

// Consider is called when in may have lost its last link, cap, lock or pin.
func (s *Strays) Consider(in *cache.Inode) {
	if in.IsStray() && !in.Purging && !in.Dropped() && !in.IsStub() {
		// The newer copy may keep its files' names in the object of a directory that was removed here.
		if _, unconfirmed := s.tree.Env.AwaitedOSD(); unconfirmed && in.IsDir() && len(s.doubtful) < maxDoubtful {
			s.doubtful[in.Ino()] = in
		}
		s.Queue.Consider(in)
	}
}

// Inherit is Consider for a stray that an earlier holder of the rank has left.
func (s *Strays) Inherit(in *cache.Inode) {
	if _, unconfirmed := s.tree.Env.AwaitedOSD(); unconfirmed {
		s.doubtful[in.Ino()] = in
	}
	s.Consider(in)
}

// MapChanged purges the inherited strays once the metadata is confirmed.
func (s *Strays) MapChanged() {
	if _, unconfirmed := s.tree.Env.AwaitedOSD(); unconfirmed {
		return
	}
	for _, ino := range slices.Sorted(maps.Keys(s.doubtful)) {
		in := s.doubtful[ino]
		delete(s.doubtful, ino)
		s.Consider(in)
	}
}

// Extent returns the offset past which in has no objects, provided that nobody holds Fw or Fb. All
// sizes are flushed then, and only the write range of a vanished session can hide more.
func (s *Strays) Extent(in *cache.Inode) uint64 {
	if in.Rec.Inline() != nil {
		return in.Rec.Reach // 0, unless a move to an object has begun
	}
	end := max(in.Rec.Size, in.Rec.CutFrom)
	for _, r := range in.Rec.Ranges {
		if !s.sessions.Get(r.Session).Alive() {
			end = max(end, r.Max)
		}
	}
	return end
}

// The remaining methods implement purge.Host.

func (s *Strays) Unused(in *cache.Inode) bool {
	return !in.Dropped() && !in.Purging && in.IsStray() && in.Pins() == 0 && !in.Held() && !in.Busy() &&
		!s.sessions.Absences.Keeps(in) && !in.Rec.Moving() && s.doubtful[in.Ino()] == nil
}

func (s *Strays) Claim(in *cache.Inode) uint64 {
	s.tree.Cache.BeginPurge(in)
	s.tree.Env.Counts.Strays++
	return s.Extent(in)
}

func (s *Strays) DropContents(in *cache.Inode) (wire.ObjectID, bool) {
	return s.tree.Cache.DropContents(in)
}

// Remove first releases what clones hold.
func (s *Strays) Remove(purged []*cache.Inode) {
	plain := func(in *cache.Inode) bool { return len(in.Rec.Snapshots().Origins) == 0 }
	clones := slices.DeleteFunc(slices.Clone(purged), plain)
	if len(clones) == 0 {
		s.remove(purged)
		return
	}
	purged = slices.Clone(purged)
	released := waits.Countdown(len(clones), func() {
		if s.tree.Env.Active() { // or else the next holder of the rank purges them again
			s.remove(purged)
		}
	})
	for _, in := range clones {
		s.Holds.Release(in, released)
	}
}

// remove leaves a directory a tombstone in the index if there are other ranks. The index entries of
// its former children may still name it, and must lead to this rank until the journal has expired
// and they are rewritten. A tombstone that a crash leaves behind does no harm.
func (s *Strays) remove(purged []*cache.Inode) {
	ent := s.tree.Updates.Begin()
	for _, in := range purged {
		in.Primary().Dir().NotePurged(in.Ino(), in.IsDir() && s.tree.Env.HadOthers())
		s.tree.RemovePrimary(ent, in)
		s.tree.Cache.Forget(in)
		s.tree.Env.Counts.Purged++
	}
	s.tree.Updates.Submit(ent)
}
