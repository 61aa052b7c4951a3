package treecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/treewalk"
)

// dir is a directory of the source and its copy. Both stay open until all below them is done.
type dir struct {
	parent *dir
	name   string
	depth  int
	src    *node // nil if the copy is to be removed
	dst    *node // nil in a dry run if there is none

	// These are set before the first entry is visited.
	fresh    bool // this pass created dst, so it is empty and closed to other users
	inherits bool // dst has a default ACL
	virtual  bool // both have quotas and layouts
	layout   dirLayout
	past     past
	only     *pathNode // what a later pass visits; nil: everything
	partial  bool      // the run copies some entries of this root, and not its attributes
	single   string    // the run copies one file, and gives it this name

	// The walk visits the entries of surplus, and then those of src or the chosen ones.
	surplus *node // dst, opened once more
	narrow  bool
	chosen  []entry

	arrivals atomic.Bool // an update has moved an entry here
	stays    atomic.Bool // an entry was not removed
}

type entry = treewalk.Entry

// surplusKind marks an entry from the listing of the destination.
const surplusKind = ^uint32(0)

// minDepth is allowed whatever the limit on descriptors.
const minDepth = 1024

// child returns a subdirectory, unless one deep tree could then take the descriptors of all jobs.
func (r *run) child(parent *dir, name string) (*dir, error) {
	const perLevel = 4
	if limit := max(minDepth, r.descriptors/(perLevel*r.Jobs)); parent.depth >= limit {
		return nil, fmt.Errorf("it lies below %d levels: use fewer jobs, or raise ulimit -Hn", limit)
	}
	return &dir{parent: parent, name: name, depth: parent.depth + 1, only: parent.only.child(name)}, nil
}

// choose makes the walk visit just these names.
func (d *dir) choose(names []string) {
	d.narrow = true
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		d.chosen = append(d.chosen, entry{Name: name})
	}
}

// listSurplus makes the walk begin with the entries of the destination.
func (d *dir) listSurplus() (err error) {
	d.surplus, err = d.dst.Descend(nil)
	return inDestination(err)
}

// lacks reports whether the source has no entry of a name.
func (d *dir) lacks(name string) (bool, error) {
	if d.src == nil {
		return true, nil
	}
	_, err := d.src.StatEntry(name)
	if errors.Is(err, unix.ENOENT) {
		return true, nil
	}
	return false, inSource(err)
}

// target returns the name of an entry's copy.
func (d *dir) target(name string) string { return cmp.Or(d.single, name) }

func (d *dir) close() {
	d.src.Close()
	d.dst.Close()
	d.past.base.Close()
}

// path returns the path of an entry from the root, or that of d if name is empty.
func (d *dir) path(name string) string {
	var names []string
	if name != "" {
		names = append(names, name)
	}
	for ; d.parent != nil; d = d.parent {
		names = append(names, d.name)
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// openDestination opens a directory of the destination by its path from the root. It starts at the
// nearest ancestor of d that lies on the way, since that is open already.
func (d *dir) openDestination(names []string) (*node, error) {
	var chain []*dir
	for ; d != nil; d = d.parent {
		chain = append(chain, d)
	}
	last := len(chain) - 1
	for last > 0 && len(names) > 0 && chain[last-1].name == names[0] {
		last, names = last-1, names[1:]
	}
	return chain[last].dst.Descend(names)
}

// visitor is called from all jobs at once.
type visitor interface {
	// visit handles an entry. It returns the directory to descend into, if any.
	visit(j *job, d *dir, e entry) (*dir, error)
	// leave is called when all below d is done.
	leave(d *dir) error
}

// job holds the buffers of one goroutine.
type job struct{ buffers [2][]byte }

func (j *job) buffer(i int) []byte {
	if j.buffers[i] == nil {
		j.buffers[i] = make([]byte, chunkBytes)
	}
	return j.buffers[i]
}

// walk visits all below root. It closes every directory but root.
func walk(r *run, v visitor, root *dir) { walkWith(r.ctx, r.Jobs, r, v, root) }

func walkWith(ctx context.Context, jobs int, r *run, v visitor, root *dir) {
	treewalk.Walk(ctx, jobs, walkedDir{root, &walker{run: r, visitor: v, jobs: make([]job, jobs)}})
}

type walker struct {
	run     *run
	visitor visitor
	jobs    []job
}

// walkedDir implements treewalk.Dir.
type walkedDir struct {
	*dir
	*walker
}

func (d walkedDir) List() []entry {
	if d.surplus != nil {
		entries := d.list(d.surplus, inDestination)
		for i := range entries {
			entries[i].Kind = surplusKind
		}
		if len(entries) > 0 {
			return entries
		}
		d.surplus.Close()
		d.surplus = nil
	}
	if d.narrow {
		entries := d.chosen
		d.chosen = nil
		return entries
	}
	return d.list(d.src, inSource)
}

func (d walkedDir) list(n *node, where func(error) error) []entry {
	entries, err := n.List()
	if err != nil {
		d.stays.Store(true)
		d.run.report(d.path(""), true, where(err))
	}
	return entries
}

func (d walkedDir) Visit(job int, e entry) treewalk.Dir {
	sub, err := d.visitor.visit(&d.jobs[job], d.dir, e)
	d.run.check(d.dir, e.Name, err)
	if sub == nil {
		return nil
	}
	return walkedDir{sub, d.walker}
}

func (d walkedDir) Leave(complete bool) {
	d.surplus.Close()
	if complete {
		d.run.check(d.dir, "", d.visitor.leave(d.dir))
	}
	if d.parent == nil {
		return
	}
	if d.stays.Load() {
		d.parent.stays.Store(true)
	}
	d.close()
}
