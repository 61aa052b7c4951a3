package treecopy

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/treewalk"
)

// dir is a directory of the source and its copy. Both stay open until all below them is done.
type dir struct {
	parent   *dir
	name     string
	src, dst *node

	// These are set before the first entry is visited.
	fresh    bool // this run created dst, so it is empty and closed to other users
	inherits bool // dst has a default ACL
	virtual  bool // both have quotas and layouts
	layout   dirLayout
	quota    *liftedQuota // the nearest at or above
	plan     *plan        // of an update, which visits only its entries
	entries  []entry      // those, until they are listed
}

type entry = treewalk.Entry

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
func walk(r *run, v visitor, root *dir) {
	treewalk.Walk(r.ctx, r.Jobs, walkedDir{root, &walker{run: r, visitor: v, jobs: make([]job, r.Jobs)}})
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
	if d.plan != nil {
		entries := d.entries
		d.entries = nil
		return entries
	}
	entries, err := d.src.List()
	d.run.check(d.dir, "", inSource(err))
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
	if complete {
		d.run.check(d.dir, "", d.visitor.leave(d.dir))
	}
	if d.parent != nil {
		d.src.Close()
		d.dst.Close()
	}
}
