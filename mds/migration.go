package mds

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/distribute"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/ops"
	"github.com/capstan-fs/capstan/mds/internal/placement"
	"github.com/capstan-fs/capstan/mds/internal/retire"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initMigration() {
	r.migrator = migrate.New(migrate.Config{Entries: r.cfg.ExportNames, FreezeNs: r.cfg.FreezeNs}, migrate.Deps{
		Pipeline: r.requests, Peers: r.peers,
		Stats: r.stats, Ancestors: &r.replicas.Ancestors, FileLocks: r.locks, Names: r.names,
		Transactions: r.txns, Host: migrateHost{r}})
	r.distributor = &distribute.Distributor{Deps: distribute.Deps{Locator: r.locator, Log: &r.log, Peers: r.peers,
		Load: r.heat, Migrator: r.migrator}}
	r.placer = placement.New(placement.Deps{Locator: r.locator, Log: &r.log, Peers: r.peers,
		Updates: r.updates, Ancestors: &r.replicas.Ancestors, Migrator: r.migrator})
	r.replicas.Ancestors.OnChange = func() {
		r.placer.RetryDeferred()
		r.ops.Layouts.AncestorsChanged()
	}
	r.replicas.Attrs.OnChange = r.placer.NoteXattrs
	r.evacuator = retire.New(r.locator, r.migrator)
	r.initBalancer()
	r.txns.Migrator, r.names.Dissolve = r.migrator, r.migrator.Dissolve

	pin := placement.SetPin{Placer: r.placer, Exporter: r.migrator}
	r.ops.AddVxattr(placement.PinXattr, ops.Vxattr{Set: pin, Get: placement.ShowPin})
	r.ops.AddVxattr(distribute.Xattr, ops.Vxattr{Set: r.distributor,
		Get: func(in *cache.Inode) string { return fmt.Sprint(r.distributor.Ranks(in.Ino())) }})
	ephemeral := placement.SetEphemeralPin{Placer: r.placer, Reply: r.ops.ReplyAttrs}
	for _, name := range []string{placement.DistributedXattr, placement.RandomXattr} {
		r.ops.AddVxattr(name, ops.Vxattr{Set: ephemeral, Get: placement.ShowEphemeralPin(name)})
	}
}

// migrateHost implements migrate.Host.
type migrateHost struct{ *Rank }

func (r migrateHost) NewSegment() { r.newSegment() }
func (r migrateHost) HoldPurges(root *cache.Inode) {
	until := r.env.Now + 2*r.sessions.Times.Validity
	r.strays.Hold(until, r.inos.Next())
	r.names.Arrivals.Add(root, r.env.Now, until)
}
func (r migrateHost) StopDistributing(dir wire.Ino)         { r.distributor.Stop(dir) }
func (r migrateHost) Imported(in *cache.Inode, isRoot bool) { r.placer.Imported(in, isRoot) }

// retire empties a retiring rank, and then closes its sessions and stops it.
func (r *Rank) retire() {
	r.evacuator.Run()
	r.requests.Settle()
	// Only this rank can tell a client that it has evicted which of its requests took effect.
	if r.txns.Len() > 0 || r.sessions.Absences.Awaited() || !r.evacuator.Done(r.sessions.All()) {
		return
	}
	r.env.Infof("rank %d stops: there should be %d ranks, and it owns nothing", r.cfg.Rank, r.env.FSMap.MaxRanks)
	r.setState(clustermap.RankStopping)
	for _, s := range slices.Clone(r.sessions.All()) {
		if s.Alive() {
			r.sessions.Close(s, 0)
		}
	}
	r.stop()
}

// FreezeCounts are the totals of a rank's exports.
type FreezeCounts migrate.FreezeCounts

// Freezes returns the totals.
func (r *Rank) Freezes() FreezeCounts { return FreezeCounts(r.migrator.Counts) }

// Subtree is a directory with all that lies between it and the subtrees of other ranks.
type Subtree struct {
	Ino  string  `json:"ino"`
	Path string  `json:"path"`
	From string  `json:"from,omitempty"` // of a fragment: the first hash of its range
	Load float64 `json:"load"`           // as a fraction of one CPU; set only by SubtreeLoads
}

// Subtrees lists the rank's subtrees.
func (r *Rank) Subtrees() []Subtree { return r.listSubtrees(false) }

// SubtreeLoads lists them with their loads.
func (r *Rank) SubtreeLoads() []Subtree {
	r.heat.Sum(&r.env)
	return r.listSubtrees(true)
}

func (r *Rank) listSubtrees(loads bool) []Subtree {
	list := []Subtree{}
	add := func(ino wire.Ino, path, name string) {
		s := Subtree{Ino: ino.String(), Path: path}
		_, s.From, _ = strings.Cut(name, "/")
		if c := (loadHost{r}).Counter(ino); loads && c != nil {
			s.Load = r.heat.Of(c).Subtree
		}
		list = append(list, s)
	}
	if r.cfg.Rank == 0 && r.cache.Inode(wire.RootIno) != nil {
		add(wire.RootIno, "/", "")
	}
	for _, row := range r.subtrees.Roots() {
		add(row.Ino, r.replicas.Ancestors.RowPath(row), row.Name)
	}
	return list
}

// Owned counts the subtrees. A rank with any cannot retire.
func (r *Rank) Owned() int { return len(r.Subtrees()) }

// Left counts what a stopped rank still has. With any, it needs a daemon even if it is retiring.
func (r *Rank) Left() int { return r.Owned() + r.subtrees.Len() + r.evacuator.Unlinked(false) }
