package repair

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// ListKey names the PG's stored value that lists its unfound objects.
const ListKey = "unfound"

const (
	listVersion = 1
	// MaxListed limits the names in that value. After a restart, the next deep scrub finds the others.
	MaxListed = 256
)

// damageList carries the names of unfound objects, and of those with unrepaired shards, over restarts and
// to new primaries. Every member and learner stores it. It is only a hint: a new primary reads each object again.
type damageList struct {
	stored    []string // sorted
	unchecked []string // objects that this primary has yet to read in this interval
	reading   bool
	updated   bool         // in this interval
	sentTo    []wire.OSDID // the peers that were sent the list in this interval
}

func (l *damageList) newInterval() { *l = damageList{stored: l.stored, unchecked: l.stored} }

func encodeList(names []string) []byte {
	b := []byte{listVersion}
	for _, name := range names {
		b = append(binary.AppendUvarint(b, uint64(len(name))), name...)
	}
	return b
}

// decodeList returns nothing for an unknown encoding.
func decodeList(b []byte) (names []string) {
	if len(b) == 0 || b[0] != listVersion {
		return nil
	}
	for b = b[1:]; len(b) > 0 && len(names) < MaxListed; {
		n, k := binary.Uvarint(b)
		if k <= 0 || n > uint64(len(b)-k) {
			return nil
		}
		names = append(names, string(b[k:][:n]))
		b = b[k:][n:]
	}
	return names
}

// Load takes the PG's stored values.
func (r *Repairer) Load(kvs []wire.KV) {
	for _, kv := range kvs {
		if kv.Key == ListKey {
			r.list.stored = decodeList(kv.Val)
		}
	}
}

// Inherit takes the list of the PG that this one was split from.
func (r *Repairer) Inherit(parent *Repairer) { r.list.stored = parent.list.stored }

// Forget is called when the PG is removed from the store.
func (r *Repairer) Forget() { r.list = damageList{} }

// OnList stores the primary's list on a member or learner.
func (r *Repairer) OnList(encoded string) {
	if r.Set.Role == acting.Member || r.Set.Role == acting.Learner {
		r.storeList(decodeList([]byte(encoded)))
	}
}

func (r *Repairer) storeList(names []string) {
	if slices.Equal(names, r.list.stored) {
		return
	}
	r.list.stored = names
	r.list.sentTo = nil
	kv := wire.KV{Key: ListKey}
	if len(names) > 0 {
		kv.Val = encodeList(names)
	}
	r.Log.SubmitMeta(kv)
}

// Suspect has an object read again, and repaired if it is damaged.
func (r *Repairer) Suspect(name string) {
	if l := &r.list; !slices.Contains(l.unchecked, name) {
		l.unchecked = append(slices.Clip(l.unchecked), name)
	}
}

// Suspects returns, sorted, the objects of which this primary may lack a part.
func (r *Repairer) Suspects() []string {
	names := slices.Clone(r.list.unchecked)
	names = slices.AppendSeq(names, maps.Keys(r.unfound))
	names = slices.AppendSeq(names, maps.Keys(r.repairs))
	names = slices.AppendSeq(names, maps.Keys(r.postponed))
	slices.Sort(names)
	return slices.Compact(names)
}

// shareList brings the list up to date on all peers. A learner needs it too, because this primary may fail
// before it hears that the learner has become a member.
func (r *Repairer) shareList() {
	l := &r.list
	unrepaired := r.Shards.Unrepaired()
	if len(l.stored)+len(r.unfound)+len(unrepaired) == 0 {
		return
	}
	if staysFull := l.updated && min(len(l.stored), len(r.unfound)) == MaxListed; !staysFull {
		r.updateList(unrepaired)
	}
	for _, q := range r.Set.Peers {
		if (q.Confirmed || !q.Learner) && !slices.Contains(l.sentTo, q.ID) {
			l.sentTo = append(l.sentTo, q.ID)
			r.env.Out.Send(q.ID, &wire.ScrubReq{PG: r.Set.PG, Interval: r.Set.Interval, Damaged: string(encodeList(l.stored))})
		}
	}
}

func (r *Repairer) updateList(unrepaired []string) {
	l := &r.list
	l.updated = true
	names := slices.DeleteFunc(r.Suspects(), func(name string) bool {
		return !r.Unfound(name) && !slices.Contains(l.stored, name)
	})
	names = append(names, unrepaired...)
	for _, name := range l.stored {
		if r.Shards.Suspects(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	r.storeList(names[:min(len(names), MaxListed)])
}

// checkListed reads the next listed object, and starts its repair if it is damaged here.
func (r *Repairer) checkListed() {
	l := &r.list
	if l.reading || len(l.unchecked) == 0 {
		return
	}
	l.reading = true
	name := l.unchecked[0]
	r.Objects.FindDamage(name, func(lacks wire.Pieces) {
		l.reading = false
		l.unchecked = l.unchecked[1:]
		if _, exists := r.Objects.Stat(name); !exists { // removed, or taken by a split
			r.Replaced(name)
			return
		}
		r.Shards.Recheck(name)
		if !lacks.None() {
			r.Repair(name)
		}
	})
}
