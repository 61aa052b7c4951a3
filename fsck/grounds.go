package fsck

import (
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/fsck/internal/recheck"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// maxProbedBlocks limits the data objects of one file that a recheck looks at.
const maxProbedBlocks = 16

// Grounds returns what a finding of the last Check rests on. It is for package walk.
func (m *Model) Grounds(f *Finding) recheck.Grounds {
	object := wire.ObjectID{Pool: m.p.MetaPool, Name: f.Subject}
	switch f.Code {
	case ObjectUnreadable:
		return recheck.Grounds{Probes: []recheck.Probe{{Kind: recheck.BadObject, Object: object}}}
	case JournalLeftover:
		return recheck.Grounds{Probes: []recheck.Probe{{Object: objectOf(object)}}, IfAllFail: recheck.Gone}
	case ObjectUnknown: // a key of an object counts as an object that is absent, and so as unsure
		object = objectOf(object)
		return recheck.Grounds{Probes: []recheck.Probe{{Object: object}}, FromData: object.Pool != m.p.MetaPool}
	}
	ino, name, ok := splitSubject(f.Subject)
	if !ok || f.Code == SubtreeTable || f.Code == DirLoop || f.Code == InoAboveTable {
		return recheck.Grounds{Global: true}
	}
	g := recheck.Grounds{Inodes: m.inodesAbout(ino, name)}
	object.Name = mds.DirObjectName(ino)
	switch f.Code {
	case DataOrphan, DataBeyond, DataOtherPool:
		blocks := m.data[ino] // by index, so the last are those that a truncation removes
		for _, b := range blocks[max(len(blocks)-maxProbedBlocks, 0):] {
			g.Probes = append(g.Probes, recheck.Probe{Object: wire.DataObject(b.Pool, ino, b.Index), Size: b.Size})
		}
		g.OnlyAtRest = true
		g.FromData = true
		g.IfAllFail = recheck.Gone
	case IndexWrong, IndexStale:
		probe := recheck.Probe{Kind: recheck.IndexEntry, Ino: ino}
		if l, indexed := m.index[ino]; indexed && l.bad == "" {
			probe.Entry = &l.rec
		}
		g.Probes = append(g.Probes, probe)
		g.OnlyAtRest = true
		g.IfAllFail = recheck.Gone
	case CutForgotten:
		g.OnlyAtRest = true
	case DirOrphan:
		g.Probes = append(g.Probes, recheck.Probe{Object: object})
		g.IfAllFail = recheck.Gone
	case DirMissing:
		g.Probes = append(g.Probes, recheck.Probe{Kind: recheck.Absent, Object: object})
	case HeaderUnreadable:
		g.Probes = append(g.Probes, recheck.Probe{Kind: recheck.BadHeader, Object: object})
	case DentryUnreadable:
		g.Probes = append(g.Probes, recheck.Probe{Kind: recheck.BadDentry, Object: object, Name: name})
	}
	return g
}

// objectOf moves the number of the pool out of the name, if the name begins with one.
func objectOf(subject wire.ObjectID) wire.ObjectID {
	prefix, name, found := strings.Cut(subject.Name, "/")
	if pool, err := strconv.ParseUint(prefix, 10, 32); found && err == nil {
		return wire.ObjectID{Pool: uint32(pool), Name: name}
	}
	return subject
}

// splitSubject reads a subject that begins with an inode number. name is empty unless it is that of a dentry.
func splitSubject(subject string) (ino wire.Ino, name string, ok bool) {
	end := strings.IndexAny(subject+" ", " /")
	number, err := strconv.ParseUint(subject[:end], 0, 64)
	if quoted, isDentry := strings.CutPrefix(subject[end:], "/"); isDentry && err == nil {
		name, err = strconv.Unquote(quoted)
	}
	return wire.Ino(number), name, err == nil
}

// inodesAbout lists an inode, the inode of one of its names, and the other parts of a fragmented directory.
func (m *Model) inodesAbout(ino wire.Ino, name string) []wire.Ino {
	inodes := []wire.Ino{ino}
	d := m.dirs[ino]
	if d == nil {
		return inodes
	}
	if n := d.names[name]; n != nil && n.rec.Ino != 0 {
		inodes = append(inodes, n.rec.Ino)
	}
	if d.partOf != nil {
		inodes = append(inodes, d.partOf.ino)
	}
	if name == "" {
		for _, part := range slices.Concat(d.frags, d.far) {
			inodes = append(inodes, part.ino)
		}
	}
	return inodes
}
