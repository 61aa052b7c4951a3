package repair

import (
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// The bad bytes of an unfound object are awaited while an OSD that did not answer may have them. Any
// change of the object would give it a version that this OSD's copy cannot repair.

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

// WouldLose reports whether steps change an object without replacing or removing all its awaited bytes.
func (r *Repairer) WouldLose(name string, steps []wire.ObjOp) bool {
	left := r.awaited[name]
	for i := 0; i < len(steps) && len(left) > 0; i++ {
		left = left.After(&steps[i])
	}
	return len(steps) > 0 && len(left) > 0
}

// Changed is called when an object gets a new version.
func (r *Repairer) Changed(name string) { delete(r.awaited, name) }
