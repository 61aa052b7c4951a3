package ops

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Vxattr is a virtual xattr, which no listing shows. Names and formats are CephFS's.
type Vxattr struct {
	Get func(dir *cache.Inode) string // "" if it is not set
	Set request.Op                    // also removes it; nil if it is read-only

	entries   bool // it counts the directory's entries, of which other ranks may have some
	recursive bool // it is a sum over the subtree
	durable   bool // a value that was shown must survive a failover, also after the reader's own changes
	inherited bool // it depends on the layouts of ancestors
	file      bool // regular files have it, and not directories
}

// AddVxattr adds that of another component, after Register.
func (s *Server) AddVxattr(name string, v Vxattr) { s.vxattrs[name] = v }

// Vxattr returns the zero value for an unknown name.
func (s *Server) Vxattr(name string) Vxattr { return s.vxattrs[name] }

func (s *Server) statisticsVxattrs() map[string]Vxattr {
	count := func(pick func(entries, subdirs uint64) uint64) Vxattr {
		return Vxattr{entries: true, Get: func(dir *cache.Inode) string {
			local, remote := &dir.Dir().Header, s.Replicas.FragStats.Remote(dir)
			return fmt.Sprint(pick(local.Entries+remote.Entries, local.Subdirs+remote.Subdirs))
		}}
	}
	sum := func(pick func(record.Rstat) uint64) Vxattr {
		return Vxattr{recursive: true, Get: func(dir *cache.Inode) string {
			return fmt.Sprint(pick(dir.Dir().Header.Rstat))
		}}
	}
	rctime := func(dir *cache.Inode) string {
		t := wire.MaxTime(dir.Dir().Header.RCtime, dir.Attr().Ctime)
		t = wire.MaxTime(t, s.Replicas.FragStats.Remote(dir).Ctime)
		return fmt.Sprintf("%d.%09d", t.Sec, t.Nsec)
	}
	// The inode number tells apart two directories that a rename has exchanged.
	rchange := func(dir *cache.Inode) string {
		if s.Stats.MixedFormats {
			return ""
		}
		return fmt.Sprintf("%d.%d", uint64(dir.Ino()), dir.Dir().Header.RChange)
	}
	return map[string]Vxattr{
		userxattr.UsersBelow:   {recursive: true, Get: usersBelow},
		"ceph.dir.rchange":     {recursive: true, durable: true, Get: rchange},
		"ceph.dir.rxattrbytes": sum(func(r record.Rstat) uint64 { return r.RXattrBytes }),
		"ceph.dir.rlinks":      sum(func(r record.Rstat) uint64 { return r.RLinks }),
		"ceph.dir.entries":     count(func(entries, _ uint64) uint64 { return entries }),
		"ceph.dir.files":       count(func(entries, subdirs uint64) uint64 { return entries - subdirs }),
		"ceph.dir.subdirs":     count(func(_, subdirs uint64) uint64 { return subdirs }),
		"ceph.dir.rbytes":      sum(func(r record.Rstat) uint64 { return r.RBytes }),
		"ceph.dir.rfiles":      sum(func(r record.Rstat) uint64 { return r.RFiles }),
		"ceph.dir.rsubdirs":    sum(func(r record.Rstat) uint64 { return r.RSubdirs + 1 }),
		"ceph.dir.rentries":    sum(func(r record.Rstat) uint64 { return r.RFiles + r.RSubdirs + 1 }),
		"ceph.dir.rctime":      {entries: true, recursive: true, Get: rctime},
	}
}

// getvxattr takes no lock of the inode: statistics change within a step, and no client buffers them.
type getvxattr struct{ *Server }

func (s getvxattr) Plan(q *request.Request) errno.Code {
	v, e := s.vxattrs[q.Xname], planInode(q)
	if e == errno.OK && (v.Get == nil || v.file && !q.In.IsReg() || !v.file && !q.In.IsDir()) {
		return errno.ENODATA
	}
	if e == errno.OK && v.inherited {
		e = s.Layouts.Await(q, q.In)
	}
	if e == errno.OK && v.recursive {
		e = s.gatherRstats(q)
	}
	if e == errno.OK && v.entries {
		e = s.lockFragStats(q)
	}
	return e
}

func (s getvxattr) Apply(q *request.Request) errno.Code {
	q.Stamp = s.Stats.Pos()
	if s.vxattrs[q.Xname].durable {
		q.Stamp = s.Log.End()
	}
	q.DependOn(&q.In.Stamp, &q.In.ContentsStamp)
	value := s.vxattrs[q.Xname].Get(q.In)
	if value == "" {
		return errno.ENODATA
	}
	return q.Reply(&wire.Reply{Value: []byte(value)})
}

// usersBelow lists the users who own something in a counted directory, for the mount to pick from. It returns
// "" if they are unknown, or too many.
func usersBelow(dir *cache.Inode) string {
	const maxTableBytes = 4096
	h := dir.Dir().Stored()
	complete := uint64(h.Owners.Get(owners.Everyone).Files) == h.Inodes()+1 // with the directory itself
	if !h.OwnerMode.Counts() || !complete || len(h.Owners) > maxTableBytes {
		return ""
	}
	var list []byte
	for key := range h.Owners.All {
		if owner := wire.Owner(key); owner.Kind() == wire.OwnerUser {
			list = fmt.Appendf(list, "%d ", owner.ID())
		}
	}
	return string(list)
}
