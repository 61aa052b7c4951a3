// Package throttle bounds a backlog of writes in time. A Window adapts the bytes in progress to the
// speed of a device. A Gate keeps the writes that have no room, and admits them in turns.
package throttle

import "github.com/capstan-fs/capstan/internal/base/must"

// TargetNs is how long a write should take once it has begun.
const TargetNs = 250e6

// Limits are the sizes of a window in bytes.
type Limits struct{ Min, Initial, Max int }

// Window limits the bytes in progress to about what a device completes in TargetNs.
type Window struct {
	limits Limits
	size   int
	used   int
}

// NewWindow returns an empty window of the initial size.
func NewWindow(l Limits) *Window { return &Window{limits: l, size: l.Initial} }

// Size is the present limit.
func (w *Window) Size() int { return w.size }

// HasRoom reports whether a write may begin. It may be of any size, so none waits for ever.
func (w *Window) HasRoom() bool { return w.used < w.size }

// Begin counts a write until End or Cancel.
func (w *Window) Begin(bytes int) { w.used += bytes }

// End adapts the size to how long a write took. One window of writes scales it by TargetNs/tookNs,
// and at most doubles it. A window that is mostly unused says nothing about a larger one.
func (w *Window) End(bytes int, tookNs int64) {
	change := int(min(int64(bytes)*TargetNs/max(tookNs, 1)-int64(bytes), int64(bytes)))
	if change < 0 || 2*w.used >= w.size {
		w.size = min(max(w.size+change, w.limits.Min), w.limits.Max)
	}
	w.Cancel(bytes)
}

// Cancel ends a write that says nothing about the device.
func (w *Window) Cancel(bytes int) {
	must.Holdf(bytes <= w.used, "more bytes leave a window than have entered it")
	w.used -= bytes
}
