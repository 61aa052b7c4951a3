package repair

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// The bad bytes of an unfound object are awaited while an OSD that did not answer may have them. Writes
// elsewhere in the object do no harm (R11). But that OSD could not repair a bad block that has been cut,
// or copied into a layer or a clone.

// someOSDIsDown looks at all OSDs, because no record says which of them have been members.
func (r *Repairer) someOSDIsDown() bool {
	for _, o := range r.env.Map.OSDs {
		if !o.Up {
			return true
		}
	}
	return false
}

// updateAwaited is called when an attempt has failed, before the object is marked as unfound. A loss
// that was final once stays so, whichever OSD stops later.
func (r *Repairer) updateAwaited(name string, a *attempt) {
	wasFinal := r.Unfound(name) && !r.MayReturn(name)
	delete(r.awaited, name)
	if wasFinal || !a.incomplete && !r.someOSDIsDown() {
		return
	}
	bad := lostdata.Ranges(nil).Union(a.lacks.Parts)
	for _, marked := range r.Objects.Lost(name).Blocks() { // those are bad in every copy
		bad = bad.Without(marked.Off, marked.Len)
	}
	if len(bad) > 0 {
		r.awaited[name] = bad
	}
}

// MayReturn reports whether bytes of an object are awaited.
func (r *Repairer) MayReturn(name string) bool { return len(r.awaited[name]) > 0 }

// CutsAwaited reports whether steps truncate an object within an awaited block.
func (r *Repairer) CutsAwaited(name string, steps []wire.ObjOp) bool {
	return slices.ContainsFunc(steps, func(step wire.ObjOp) bool {
		return step.Kind == wire.ObjTruncate && step.Off%object.BlockBytes != 0 && len(r.awaited[name].Within(step.Off, 1)) > 0
	})
}

// Changed stops awaiting the bytes that steps replace or remove.
func (r *Repairer) Changed(name string, steps []wire.ObjOp) {
	for i := 0; i < len(steps) && r.MayReturn(name); i++ {
		r.awaited[name] = r.awaited[name].After(&steps[i])
	}
}
