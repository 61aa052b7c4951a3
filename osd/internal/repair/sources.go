package repair

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// A layer that has taken unreadable pieces is repaired from its sources (object.Collection.Sources).
// The current version of a source no longer has those pieces, so recovery would overwrite the last good
// ones. A learner therefore starts only when it has been asked for them.

// question asks one OSD about one source of a layer.
type question struct {
	osd           wire.OSDID
	layer, source string
}

// Inherited marks a layer that has just taken unreadable pieces as unfound, and lists it at once.
func (r *Repairer) Inherited(layer string) {
	r.GiveUp(layer)
	for q := range r.answered {
		if q.layer == layer {
			delete(r.answered, q)
		}
	}
	r.shareList()
}

func (r *Repairer) askSource(id wire.OSDID, layer string, source object.Want) {
	r.env.Out.Send(id, &wire.ObjFetch{PG: r.Set.PG, Interval: r.Set.Interval, Name: layer, Lacks: source.Pieces, Source: source.Name})
}

// AskLearner asks a learner for the sources that it has not sent in this interval. It reports whether
// there are any, and the learner must wait.
func (r *Repairer) AskLearner(id wire.OSDID) (waits bool) {
	for _, layer := range r.Suspects() {
		for _, source := range r.Objects.Sources(layer) {
			if !r.answered[question{id, layer, source.Name}] {
				r.askSource(id, layer, source)
				waits = true
			}
		}
	}
	return waits
}

// Needed returns, sorted, the objects whose copies on other OSDs may repair one of this primary's.
func (r *Repairer) Needed() []string {
	names := r.Suspects()
	for _, layer := range names {
		for _, source := range r.Objects.Sources(layer) {
			names = append(names, source.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// onSource repairs a layer with pieces of a source, and of its earlier versions.
func (r *Repairer) onSource(from wire.OSDID, layer string, pieces *wire.ObjCopy, earlier []*wire.ObjCopy) {
	for _, source := range append(earlier, pieces) {
		r.patchLayer(r.Objects.FromSource(layer, source))
	}
	answered := r.answered // a new interval has another map
	r.Log.WhenStored(func() { answered[question{from, layer, pieces.Name}] = true })
}

func (r *Repairer) patchLayer(cp *wire.ObjCopy) {
	if !r.patch(cp) {
		return
	}
	r.Objects.FindDamage(cp.Name, func(lacks wire.Pieces) {
		if st, _ := r.Objects.Stat(cp.Name); lacks.None() && st.Version == cp.Version {
			r.succeed(cp.Name)
			r.Retry()
		}
	})
}

// onOlderOSD notes that an OSD, which has answered about a layer, cannot send sources.
func (r *Repairer) onOlderOSD(from wire.OSDID, layer string) {
	for _, source := range r.Objects.Sources(layer) {
		r.answered[question{from, layer, source.Name}] = true
	}
}
