package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// ReplicaInfo is a directory of another rank that is above one of ours.
type ReplicaInfo struct {
	Ino      wire.Ino
	Of       wire.Instance // who has given the replica
	Rank     wire.Rank     // … as the holder of that rank
	Readable bool
	Is       wire.Upper
}

// Replicas lists them, in the order of their numbers.
func (r *Rank) Replicas() []ReplicaInfo {
	list, a := []ReplicaInfo{}, &r.replicas.Ancestors
	a.Each(func(ino wire.Ino, auth wire.Rank, daemon wire.Instance, last wire.Upper) {
		list = append(list, ReplicaInfo{Ino: ino, Of: daemon, Rank: auth, Readable: a.Value(ino) != nil, Is: last})
	})
	return list
}

// Lost lists what this rank was given and does not know the place of: it is being found out.
func (r *Rank) Lost() (list []string) {
	for _, m := range r.subtrees.Sorted() {
		if _, known := r.replicas.Ancestors.Within(m.Parent, 0); m.Is(record.Imported) && !known {
			list = append(list, fmt.Sprintf("%v %s", m.Ino, r.replicas.Ancestors.RowPath(m)))
		}
	}
	return list
}

// KnownAs is what other ranks are to know of a directory; nil: it is not ours.
func (r *Rank) KnownAs(ino wire.Ino) *wire.Upper { return r.replicas.Ancestors.Published(ino) }

// replicaLocks describes a directory of another rank that we have a replica or a copy of.
func (r *Rank) replicaLocks(ino wire.Ino) *InodeInfo {
	dir, _ := r.replicas.Ancestors.Find(ino)
	out := &InodeInfo{Ino: ino.String(), Rank: int32(r.cfg.Rank), Caps: []CapInfo{},
		Path: r.replicas.Ancestors.DirPath(dir)}
	r.addLocks(out, r.replicas.Locks(ino)...)
	return out
}
