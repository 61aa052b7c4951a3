package mds

import (
	"path"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/wire"
)

// runDamage repeats the failed object operations once in a round. After that, and after each new
// failure, it lets those go on that must not wait for a repair.
func (r *Rank) runDamage() {
	ledger := &r.env.Damage
	due := r.damageRound.Due(r.env.Now)
	if due {
		r.env.Timers.Stop(&r.damageRound)
		ledger.Round()
	}
	if ledger.TakeNews() || due {
		ledger.EndStuckWaits()
		r.requests.WakeForDamage(r.sessions.All())
		r.recovery.Continue()
		r.settle()
	}
	if !ledger.Empty() {
		r.env.Timers.Advance(&r.damageRound, r.env.Now+damage.RoundNs)
	}
}

// rejournal implements cache.Cache.Rejournal.
func (r *Rank) rejournal(d *cache.Dir, dentries []*cache.Dentry) {
	e := r.updates.BeginUnstamped()
	e.AddHeader(d)
	if in := d.Inode(); in.IsStray() && in.Primary() != nil {
		e.AddDentry(in.Primary()) // or a replay would miss its purge, and write the object again
	}
	for _, dn := range dentries {
		e.AddDentry(dn)
	}
	r.updates.Submit(e)
}

// preservation is the work on the event Damaged. The cache may have the last copy of the entries of
// those directories. In the journal they survive, and the tool sees their files.
type preservation struct {
	dirs  []wire.Ino  // not journaled yet; a frozen one waits for the end of its migration
	until journal.Pos // the end of the entries for the others
}

// preserve handles the event. The tool restarts a rank that is still recovering.
func (r *Rank) preserve(dirs []wire.Ino) {
	if r.env.State >= clustermap.RankActive {
		r.preserving.dirs = slices.Compact(slices.Sorted(slices.Values(append(r.preserving.dirs, dirs...))))
	}
}

func (r *Rank) runPreservation() {
	p := &r.preserving
	p.dirs = slices.DeleteFunc(p.dirs, func(ino wire.Ino) bool {
		in := r.cache.Inode(ino)
		if in == nil || in.IsStub() || in.Dir() == nil {
			return true
		}
		if r.subtrees.Frozen(in.Dir()) {
			return false
		}
		r.cache.JournalCached(in.Dir())
		p.until = r.log.End()
		return true
	})
}

// repaired handles the event Repaired.
func (r *Rank) repaired(dirs []wire.Ino) {
	if r.env.Active() {
		for _, ino := range dirs {
			r.ops.Recount(ino)
		}
	}
	r.env.Damage.RetryAll()
}

// maxShownFailures limits Damage.Failures.
const maxShownFailures = 100

// Damage is what a rank has failed to read or write, and keeps trying.
type Damage struct {
	Count      int       `json:"count"`
	Failures   []Failure `json:"failures"`   // the first ones
	Recounting int       `json:"recounting"` // repaired directories that it is reading again
	Preserving bool      `json:"preserving"` // the cached entries of damaged directories are not durable yet
}

// Failure is one such operation.
type Failure struct {
	Ino   wire.Ino `json:"ino,omitempty"`  // 0 for an object that belongs to no inode
	Path  string   `json:"path,omitempty"` // if the inode has one
	Error string   `json:"error"`
}

// Damage reports it.
func (r *Rank) Damage() Damage {
	records := r.env.Damage.Records()
	d := Damage{Count: len(records), Failures: []Failure{}, Recounting: r.ops.Recounting()}
	d.Preserving = len(r.preserving.dirs) > 0 || r.log.Durable() < r.preserving.until
	for _, record := range records[:min(len(records), maxShownFailures)] {
		f := Failure{Ino: record.Ino, Error: record.Err.Error()}
		if in := r.cache.Inode(record.Ino); in != nil && !in.IsStub() && !in.IsSystem() && !in.IsStray() {
			f.Path = r.replicas.Ancestors.Path(in)
		}
		d.Failures = append(d.Failures, f)
	}
	return d
}

// Kept is the data that a rank keeps although no name leads to it.
type Kept struct {
	Snapshots int `json:"snapshots"` // of the cluster
	// Deleted snapshots are still stored if clones read from them, or until they are trimmed.
	DeletedSnapshots int `json:"deleted_snapshots"`
	// OldestSnapshot is the directory and the name of that one.
	OldestSnapshot string `json:"oldest_snapshot,omitempty"`
	// DeletedFiles are this rank's that are still open, or wait to be purged.
	DeletedFiles uint64 `json:"deleted_files"`
	DeletedBytes uint64 `json:"deleted_bytes"`
}

// Kept reports it, for the warning about a full cluster.
func (r *Rank) Kept() (k Kept) {
	for _, row := range r.snaps.cover.Table.Rows(0) {
		if row.State > wire.SnapLive {
			k.DeletedSnapshots++
			continue
		}
		k.Snapshots++
		if k.OldestSnapshot == "" {
			k.OldestSnapshot = path.Join(row.Path, wire.SnapDirName, row.Name)
		}
	}
	if !r.env.Active() {
		return k
	}
	for i := range wire.SystemShards {
		for dn := range r.cache.StrayDir(wire.Ino(i)).Ascend {
			if in := dn.Inode(); in != nil && in.IsReg() {
				k.DeletedFiles, k.DeletedBytes = k.DeletedFiles+1, k.DeletedBytes+in.Rec.Size
			}
		}
	}
	return k
}
