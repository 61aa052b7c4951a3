package mds

import (
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// ReplicaInfo is a directory of another rank that is above one of ours (replica.go).
type ReplicaInfo struct {
	Ino      wire.Ino
	Of       wire.Instance // who has given the replica
	Rank     wire.Rank     // … as the holder of that rank
	Readable bool
	Is       wire.Upper
}

// Replicas lists them, in the order of their numbers.
func (r *Rank) Replicas() []ReplicaInfo {
	list := make([]ReplicaInfo, 0, len(r.replicas))
	for _, ino := range slices.Sorted(maps.Keys(r.replicas)) {
		c := r.replicas[ino]
		list = append(list, ReplicaInfo{Ino: ino, Of: c.life, Rank: c.of, Readable: c.readable(), Is: c.v})
	}
	return list
}

// Lost lists what this rank was given and does not know the place of: it is being found out.
func (r *Rank) Lost() (list []string) {
	for _, m := range r.subtrees.Sorted() {
		if m.State != record.Imported {
			continue
		}
		if _, known := r.liesIn(m.Parent, 0); !known {
			list = append(list, fmt.Sprintf("%v %s", m.Ino, r.pathOfLine(m)))
		}
	}
	return list
}

// KnownAs is what other ranks are to know of a directory; nil: it is not ours.
func (r *Rank) KnownAs(ino wire.Ino) *wire.Upper {
	in := r.cache.Inode(ino)
	if in == nil || in.IsStub() || !in.IsDir() || !r.subtrees.Get(ino).Local() {
		return nil
	}
	return r.upper(in)
}

// sharedLocks are the locks of what other ranks have of a directory of ours, or we of theirs.
func (r *Rank) sharedLocks(ino wire.Ino) (list []*locker.Lock) {
	if p := r.published[ino]; p != nil {
		list = append(list, &p.lock[0])
	}
	if c := r.replicas[ino]; c != nil {
		list = append(list, &c.lock[0])
	}
	if c := r.copyOf(ino); c != nil {
		list = append(list, &c.lock[0])
	}
	return list
}

// replicaLocks describes a directory of another rank that we have a replica or a copy of; nil: none.
func (r *Rank) replicaLocks(ino wire.Ino) *InodeInfo {
	list := r.sharedLocks(ino)
	if len(list) == 0 {
		return nil
	}
	out := &InodeInfo{Ino: ino.String(), Rank: int32(r.cfg.Rank), Caps: []CapInfo{}}
	if c := r.replicas[ino]; c != nil {
		out.Path = r.pathOfRung(rung{c: c})
	}
	for _, l := range list {
		out.Locks = append(out.Locks, r.lockInfo(l))
	}
	return out
}
