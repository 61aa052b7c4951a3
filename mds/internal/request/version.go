package request

import (
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// Version locks (iversion and dversion, of the Local class) guard objects whose change takes several
// steps. Such a change names them with HoldVersion, and they exist only while they are in use. Any
// other update of the object then needs a wrlock (O8), which it takes and releases in one step.
// They come after all other locks, and their holders wait for none of those.

// Version returns the version lock of an inode or a dentry. Settle drops it when it is idle.
func (p *Pipeline) Version(o locker.Object) *locker.Lock {
	l := p.versions[o]
	if l == nil {
		typ := locker.IVersion
		if _, ok := o.(*cache.Dentry); ok {
			typ = locker.DVersion
		}
		l = &locker.Lock{}
		l.Init(typ, o)
		p.versions[o] = l
	}
	return l
}

// HoldVersion names the version lock of o, in mode Wr or X, for as long as the other locks are held.
func (q *Request) HoldVersion(o locker.Object, mode locker.Mode) {
	q.multiStep = true
	if mode == locker.X {
		q.versionLocks().X(q.p.Version(o))
	} else {
		q.versionLocks().Wr(q.p.Version(o))
	}
}

func (q *Request) versionLocks() *locker.LockSet {
	if q.versions == nil {
		q.versions = &locker.LockSet{Owner: q.Locks.Owner, User: q}
	}
	return q.versions
}

// Prepared reports whether a prepared transaction holds the version lock of in. Its coordinator may
// have committed it and told a client, so this rank's copy may be outdated.
func (p *Pipeline) Prepared(in *cache.Inode) bool {
	return slices.ContainsFunc(p.detached, func(q *Request) bool {
		return q.IsInternal() && q.versionLocks().Holds(p.versions[in], locker.Wr)
	})
}

// entriesPrepared reports whether such a transaction changes an entry of dir.
func (p *Pipeline) entriesPrepared(dir *cache.Inode) bool {
	inDir := func(dn *cache.Dentry) bool { return dn.Parent() == dir }
	return p.Prepared(dir) && slices.ContainsFunc(p.detached, func(q *Request) bool {
		return slices.ContainsFunc(q.dentries[:q.nDentries], inDir)
	})
}

// acquireVersions takes the version locks that the request has named or that its locks imply.
func (q *Request) acquireVersions() bool {
	for i := range q.Locks.Len() {
		l := q.Locks.At(i)
		in, _ := l.Object().(*cache.Inode)
		switch version := q.p.versions[l.Object()]; {
		case version == nil || l.Type() == locker.IFlock: // file locks are not journaled
		case q.Locks.Holds(l, locker.Wr):
			q.versionLocks().Wr(version)
		case l.Type() == locker.IFile && q.p.entriesPrepared(in):
			// ifile lets the loner read beside its own transaction, whose reply it may have by now.
			q.versionLocks().X(version)
		}
	}
	if q.versions == nil {
		return true
	}
	held, _ := q.versions.Acquire(q.p.Engine)
	if held && !q.multiStep {
		q.releaseVersions()
	}
	return held
}

func (q *Request) releaseVersions() {
	if q.versions != nil {
		q.versions.Release(q.p.Engine)
		q.versions = nil
	}
}

// WaitingOn returns the lock in whose queue the request is, or nil.
func (q *Request) WaitingOn() *locker.Lock {
	if q.versions != nil {
		return q.versions.WaitingOn()
	}
	return q.Locks.WaitingOn()
}

// Detached lists the requests that hold locks after their reply or vote.
func (p *Pipeline) Detached() []*Request { return p.detached }
