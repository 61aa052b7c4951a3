package recovery

import "slices"

const (
	// windowBytes is about how much one OSD has requested or received, and not yet installed.
	windowBytes = 64 << 20
	// orderBytes is about the most that one request takes of the window.
	orderBytes = windowBytes / 4
	// usualCopy is the size assumed for objects before any has arrived.
	usualCopy = 4 << 20
)

// Window limits what all learners of one OSD request at a time, however many OSDs could send. The
// learners take turns.
type Window struct {
	reserved uint64 // the expected bytes of copies that are requested
	held     uint64 // bytes that wait for the disk
	queue    []*Learner
}

func (w *Window) hasRoom() bool { return w.reserved+w.held < windowBytes }

func (w *Window) wait(l *Learner) {
	if !slices.Contains(w.queue, l) {
		w.queue = append(w.queue, l)
	}
}

func (w *Window) serve() {
	for len(w.queue) > 0 && w.hasRoom() {
		l := w.queue[0]
		w.queue = w.queue[1:]
		l.order()
	}
}
