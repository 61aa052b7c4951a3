package issuer

import (
	"encoding/binary"
	"hash/fnv"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// ReadDelegations tracks the directories on which Fc is issued; see docs/internals/data.md.
type ReadDelegations struct {
	delegated
	files   map[*cache.Inode][]*cache.Inode // by directory: their locks wait for its recall
	waiting map[*cache.Inode]bool           // the same files
	due     []*cache.Inode                  // directories whose recall has yet to begin
}

// offer returns Fc if a reply may bring it.
func (d *ReadDelegations) offer(dir *cache.Inode) caps.Bits {
	if Delegate(dir) != nil || d.awaited(dir) || d.caps.Subtrees.NumExports() > 0 {
		return 0
	}
	if d.files == nil {
		d.files, d.waiting = map[*cache.Inode][]*cache.Inode{}, map[*cache.Inode]bool{}
		d.caps.Cache.RecallDormant = d.note
	}
	return caps.FileCache
}

// note is called within the lock engine, so it leaves the recall to Run.
func (d *ReadDelegations) note(file *cache.Inode) {
	if dir := file.Parent(); !d.waiting[file] {
		if d.files[dir] == nil {
			d.due = append(d.due, dir)
			d.caps.Env.StepSoon()
		}
		d.waiting[file], d.files[dir] = true, append(d.files[dir], file)
	}
}

// Run begins and completes recalls, and reports whether it has completed any.
func (d *ReadDelegations) Run() bool {
	for len(d.due) > 0 {
		dir := d.due[0]
		d.due = d.due[1:]
		d.Recall([]*cache.Inode{dir}, func() {
			files := d.files[dir]
			delete(d.files, dir)
			d.caps.Env.Do(env.Each(files, func(file *cache.Inode) {
				delete(d.waiting, file)
				if !file.Dropped() {
					d.caps.Refresh(file)
				}
			}, nil))
		})
	}
	return d.delegated.Run()
}

// Covering lists the directories whose delegations cover a file that an export of root would move.
func (d *ReadDelegations) Covering(root *cache.Inode) (dirs []*cache.Inode) {
	if len(d.dirs) > 0 && root.IsDir() {
		dirs = d.Below(root.Ino())
	}
	if above := root.Parent(); (root.IsFrag() || !root.IsDir()) && d.Holder(above) != nil && !slices.Contains(dirs, above) {
		dirs = append(dirs, above)
	}
	return dirs
}

// Wake records the dormant caps that s uses again, and shows them for the reply. A lock that is
// leaving sync then revokes them like any others (RD2).
func (d *ReadDelegations) Wake(in *cache.Inode, s *sessions.Session) (*wire.InodeStat, journal.Pos) {
	c := d.caps
	rec := c.Ensure(in, s)
	Assume(rec, wire.DormantCaps)
	in.NoteCap(rec)
	c.Refresh(in)
	if c.allowed(in, rec).Has(rec.Pending) { // else the trace has the revoke
		c.Trace.Reply(s, rec)
	}
	st := &wire.InodeStat{Cap: c.wireCap(rec), Valid: wire.MaskAll}
	st.Cap.Inline = in.Rec.Inline() != nil
	showInline(in, st)
	return st, c.fillStat(in, s, st, true)
}

// contentVersion identifies the data of a file for a client with a disk cache, or is 0 (CV).
func (c *Caps) contentVersion(in *cache.Inode, s *sessions.Session, shown *wire.Cap) uint64 {
	if shown == nil || s.Features&wire.ClientDiskCache == 0 || !shown.Pending.Has(caps.FileShared) ||
		!in.InSync(cache.LockFile) || c.Host.Prepared(in) {
		return 0
	}
	v := &in.Rec
	if len(v.Ranges) > 0 && c.Env.Active() && c.Log.Writable() && !c.Updates.Busy() && in.Primary() != nil &&
		c.Subtrees.FrozenBy(in) == nil {
		c.TrimRanges(in)
	}
	if len(v.Ranges) > 0 {
		return 0
	}
	// A repair or a lost early reply can repeat a counter, but not with the same times.
	var id []byte
	for _, t := range [...]wire.Time{v.Btime, v.Ctime} {
		id = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(id, uint64(t.Sec)), t.Nsec)
	}
	if moves := v.Moved().Count; moves > 0 { // a fetch from the old pool may have found its object removed
		id = binary.BigEndian.AppendUint64(id, moves)
	}
	if epoch := lastLoss(c.Env.OSDMap); epoch > 0 { // a revival changes data, but no inode
		id = binary.BigEndian.AppendUint64(id, uint64(epoch))
	}
	times := fnv.New64a()
	times.Write(id)
	return times.Sum64()>>1 + v.Change
}

// lastLoss returns the epoch in which a PG was last revived or given up, or 0.
func lastLoss(m *clustermap.OSDMap) (epoch wire.Epoch) {
	if m == nil {
		return 0
	}
	for _, loss := range m.Losses {
		epoch = max(epoch, loss.Epoch)
	}
	return epoch
}
