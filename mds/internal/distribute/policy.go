package distribute

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// Xattr set to 1 starts a distribution over all ranks, and 0 a return. It is not stored.
	Xattr = "ceph.dir.pin.shared"

	maxRanks      = 128 // a stat asks them all
	idleIntervals = 300 // before an imported fragment returns
)

// Plan and Apply are the operation that sets Xattr.
func (d *Distributor) Plan(q *request.Request) (e errno.Code) {
	switch q.In, e = q.Inode(q.Ino); {
	case e != errno.OK:
		return e
	case !q.In.IsDir():
		return errno.ENOTDIR
	case q.Op == wire.OpSetxattr && string(q.Xval) != "0" && string(q.Xval) != "1":
		return errno.EINVAL
	case d.Log.Full():
		return errno.ENOSPC
	}
	return q.FetchHeader(q.In)
}

func (d *Distributor) Apply(q *request.Request) errno.Code {
	ino, ranks := q.In.Ino(), []wire.Rank{d.Env.Rank}
	if q.Op == wire.OpSetxattr && string(q.Xval) == "1" {
		for n := range wire.Rank(d.Env.FSMap.MaxRanks) {
			if d.Env.PeerActive(n) && n != d.Env.Rank && len(ranks) < maxRanks {
				ranks = append(ranks, n)
			}
		}
	}
	d.Start(ino, ranks, Xattr+" is set", func(e errno.Code) {
		if e != errno.OK {
			d.Env.Warnf("%v: %d ranks have its names and %d should, but of the rest %s",
				ino, d.Ranks(ino), len(ranks), migrate.Explain(e))
		}
	})
	return q.ReplyInode(q.In)
}

// Ranks counts the ranks that share a local directory.
func (d *Distributor) Ranks(ino wire.Ino) int {
	ranks := map[wire.Rank]bool{d.Env.Rank: true}
	for _, row := range d.Subtrees.ExportedFrags(ino) {
		ranks[row.Rank] = true
	}
	return len(ranks)
}

// ReturnIdle ages the imported fragments once per interval, and returns unused ones, one at a time.
// Those above maxEntries stay, as they are costly to move, or would only be split again. It reports whether
// requests may be ready.
func (d *Distributor) ReturnIdle(intervalNs int64, maxEntries uint64) bool {
	if d.Subtrees.NumImportedFrags() == 0 || d.Env.Now < d.nextAging.At() || d.Env.Retiring() {
		return false
	}
	d.Env.Timers.Set(&d.nextAging, d.Env.Now+intervalNs)
	for _, row := range d.Subtrees.Sorted() {
		if !row.ImportedFrag() || d.Subtrees.Apart(row) {
			continue
		}
		row.Idle++
		in := d.Cache.Inode(row.Ino)
		if in != nil && in.Dir() != nil && (!d.Load.Idle(&in.Dir().Load) || size(in.Dir()) > maxEntries) {
			row.Idle = 0
		}
		// The directory of a retiring rank may be on its way here.
		if row.Idle > idleIntervals && !d.returning && d.Subtrees.Export(row.Ino) == nil && d.Env.InService(row.Rank) {
			d.returning = true
			d.Migrator.Start(migrate.Move{Ino: row.Ino, To: row.Rank, Why: "nobody uses it"}, func(e errno.Code) {
				d.returning, row.Idle = false, 0
				if e == errno.EBUSY {
					row.Idle = idleIntervals - 2 // it is being merged
				}
			})
		}
	}
	return true
}

// size counts the entries at any depth.
func size(d *cache.Dir) uint64 { return max(d.Header.Entries, d.Header.RFiles+d.Header.RSubdirs) }
