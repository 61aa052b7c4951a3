// Package layout chooses the layouts of new files, and reads and writes the values of CephFS's
// layout xattrs. A file gets the layout of the nearest directory above it that has one.
package layout

import (
	"maps"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Wait is the reason of a request that waits for the replica of an ancestor.
const Wait = "the layout of an ancestor on another rank is not known"

const (
	// patienceNs limits that wait, so that creates go on while another rank is down or stuck.
	patienceNs = 2e9
	// forgetNs later, an ancestor that is still missing is waited for again.
	forgetNs = 60e9
)

// Policy finds inherited layouts.
type Policy struct {
	Env       *env.Env
	Ancestors *replica.Ancestors
	Default   wire.Layout

	InlineLimit uint32 // 0: no file becomes inline

	gaps    map[wire.Ino]*gap
	waiters waits.List
}

// gap is an ancestor that requests have waited for.
type gap struct {
	deadline int64
	logged   bool
}

// Inherited returns the layout of a new file in dir. Unless known, an ancestor may have another.
func (p *Policy) Inherited(dir *cache.Inode) (l wire.Layout, known bool) {
	val, missing := p.Ancestors.Nearest(dir, record.LayoutXattr)
	l, ok := record.DecodeLayout(val)
	if !ok {
		l = p.Default
	}
	return l, missing == 0
}

// Await parks q until the layout of dir is known, or has been missing for too long.
func (p *Policy) Await(q *request.Request, dir *cache.Inode) errno.Code {
	if q.Replayed || q.Layout != nil || !p.Env.HadOthers() || !p.Env.Active() {
		return errno.OK
	}
	_, missing := p.Ancestors.Nearest(dir, record.LayoutXattr)
	if missing == 0 {
		return errno.OK
	}
	g := p.gaps[missing]
	if g == nil {
		g = (&gap{deadline: p.Env.Now + patienceNs})
		if p.gaps == nil {
			p.gaps = map[wire.Ino]*gap{}
		}
		p.gaps[missing] = g
		p.Ancestors.Refresh()
	}
	if p.Env.Now < g.deadline {
		p.waiters.Wait(q.Waker())
		return q.ParkUntil(g.deadline, Wait)
	}
	if !g.logged {
		g.logged = true
		p.Env.Warnf("the rank of directory %v does not answer: new files below it get the last known layout", missing)
	}
	return errno.OK
}

// AncestorsChanged retries the requests that wait.
func (p *Policy) AncestorsChanged() {
	maps.DeleteFunc(p.gaps, func(ino wire.Ino, g *gap) bool {
		_, known := p.Ancestors.Find(ino)
		return known || p.Env.Now > g.deadline+forgetNs
	})
	p.waiters.Wake()
}

// ForCreate returns the layout of the file that q creates in dir. A client that already writes by a
// layout names it. One that cannot stripe gets the directory's pool and object size only.
func (p *Policy) ForCreate(q *request.Request, dir *cache.Inode) (wire.Layout, errno.Code) {
	if l := q.Layout; l != nil {
		// An earlier holder of the rank may have had another object_size.
		plain := *l == wire.PlainLayout(l.Pool, l.ObjectSize) &&
			l.ObjectSize >= wire.MinStripeUnit && l.ObjectSize <= wire.MaxObjectBytes
		if *l == p.Default || (plain || l.Valid()) && p.IsDataPool(l.Pool) {
			return *l, errno.OK
		}
		return *l, errno.EINVAL
	}
	l, _ := p.Inherited(dir)
	if q.Session.Features&wire.ClientStriping == 0 {
		l = wire.PlainLayout(l.Pool, l.ObjectSize)
	}
	return l, errno.OK
}

// InlineMax returns the size up to which a new file with layout l may be inline. A chosen layout says
// where the data is to go, and a journal in the OSDs' reserve has no room for it.
func (p *Policy) InlineMax(l wire.Layout, spaceLow bool) uint32 {
	if l != p.Default || spaceLow || p.Env.OSDMap != nil && p.Env.OSDMap.NearFull {
		return 0
	}
	return p.InlineLimit
}

// IsDataPool reports whether a layout may name the pool.
func (p *Policy) IsDataPool(pool uint32) bool {
	return pool == p.Default.Pool || p.Env.FSMap != nil && p.Env.FSMap.IsDataPool(pool)
}
