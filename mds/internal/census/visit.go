package census

import (
	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// readInodes is how many inodes a visit reads at a time.
const readInodes = 2048

// visit gives one dirfrag its mode, and stacks the entries that need a visit in turn. It pins no
// entries, so it works in a cache that cannot hold them all.
type visit struct {
	*Census
	job
	in   *cache.Inode
	seen map[string]entry
}

// entry is what a visit remembers of a dentry, in case its inode leaves the cache.
type entry struct {
	version uint64
	stats   record.Rstat // with the share that a counting dirfrag has
}

func (c *Census) begin(j job) {
	c.visits++
	c.Locate(j.ino, func(at subtree.Place) {
		if at.Inode == nil || at.Inode.IsStray() || !at.Inode.Rec.HasAccounting() {
			delete(c.roots, j.ino)
		}
		if at.Inode != nil {
			(&visit{Census: c, job: j, in: at.Inode}).resume()
			return
		}
		c.visits--
		if j.forwards && at.Rank != wire.NoRank {
			c.Peers.Send(at.Rank, 0, &wire.CountOwners{Ino: j.ino, On: j.parent == counts})
		}
	})
}

func (v *visit) resume() {
	if !v.advance() {
		v.visits--
	}
}

// advance reports whether it has started a read, after which the visit resumes.
func (v *visit) advance() (reading bool) {
	in := v.in
	switch {
	case !v.mayJournal() || in.Dropped() || in.Primary() == nil || in.IsStray() || in.IsSystem():
		return false
	case v.Subtrees.FrozenBy(in) != nil || v.Subtrees.Freezing(in):
		return false
	case !in.IsDir():
		if in.InLinksDir() && v.parent == counts {
			v.Stats.ChargeOwners(in)
		}
		return false
	}
	d := v.Cache.DirOf(in)
	if !d.HasHeader() {
		d.OnRead(v.resume)
		v.Cache.FetchHeader(d)
		return true
	}
	mode := wantedMode(in, v.parent)
	finished := mode == d.Header.OwnerMode && isFinished(d)
	if in.Rec.HasAccounting() {
		v.roots[in.Ino()] = !finished
	}
	if finished {
		return false
	}
	switch unread := v.look(d); {
	case !d.Complete():
		d.OnRead(v.resume)
		v.Cache.Fetch(d)
	case len(unread) > 0:
		v.Cache.LoadInodes(unread, v.resume)
	default:
		v.finish(d, mode)
		return false
	}
	return true
}

// isFinished reports whether everything below d agrees with its mode.
func isFinished(d *cache.Dir) bool {
	counted := d.UsageOf(owners.Everyone).Files
	if !d.Counts() {
		return counted == 0
	}
	return counted == int64(d.Header.Inodes())+rstat.OwnShare(d.Inode()).Get(owners.Everyone).Files
}

// look remembers the cached entries, and lists some whose inodes it has yet to see.
func (v *visit) look(d *cache.Dir) (unread []*cache.Dentry) {
	v.Env.Work(d.Len())
	if v.seen == nil {
		v.seen = make(map[string]entry, d.Len())
	}
	for dn := range d.Ascend {
		switch e, known := v.seen[dn.Name()]; {
		case dn.IsFrag():
		case dn.Kind() != record.Primary || dn.Inode() != nil:
			e = entry{dn.Version(), dn.Counted()}
			e.stats.Owners = dn.Share()
			v.seen[dn.Name()] = e
		case (!known || e.version != dn.Version()) && len(unread) < readInodes:
			unread = append(unread, dn)
		}
	}
	return unread
}

func (v *visit) finish(d *cache.Dir, mode owners.Mode) {
	shares := owners.Sum{}
	for dn := range d.Ascend {
		stats := v.seen[dn.Name()].stats
		shares.Add(stats.Owners)
		if dn.IsFrag() || mode.Counts() && !stats.AllOwnersCounted() || !mode.Counts() && dn.Type() == record.ModeDir && stats.Owners != "" {
			v.push(job{ino: dn.Ino(), parent: parentThat(mode.Counts()), forwards: true})
		}
	}
	if mode == d.Header.OwnerMode {
		return
	}
	if mode == owners.TooMany {
		v.Env.Errorf("%v has files of too many users and groups: they are no longer counted or limited", v.in)
	}
	v.Stats.SetOwnerMode(d, mode, shares.Table())
}
