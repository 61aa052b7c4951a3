package cache

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
)

// WaitingOpen is an open that waits for caps.
type WaitingOpen struct {
	Client uint64
	Need   caps.Bits // the caps that it waits for; none: it waits for something else
	Wake   func()
}

// fewOpens are woken by any change of their file's caps, which costs less than finding out which can go on.
const fewOpens = 4

// openQueue has the waiting opens of a file. Thousands may wait while thousands of other clients answer
// revokes, and an answer must not run them all again.
type openQueue struct {
	list     []WaitingOpen    // in order; Wake is nil in those that were woken
	woken    int              // counts those
	byClient map[uint64][]int // indexes of the others
	needs    []caps.Bits      // the different values of Need
	due      []uint64         // clients whose own caps have changed
	allDue   bool
}

// HasOpens reports whether an open waits for in.
func (in *Inode) HasOpens() bool { return in.file != nil && in.file.opens != nil }

// AwaitOpen queues an open until WakeOpens finds that it may go on.
func (in *Inode) AwaitOpen(w WaitingOpen) {
	if !in.HasOpens() {
		in.EnsureFile().opens = &openQueue{byClient: map[uint64][]int{}}
	}
	q := in.file.opens
	q.byClient[w.Client] = append(q.byClient[w.Client], len(q.list))
	q.list = append(q.list, w)
	if !slices.Contains(q.needs, w.Need) {
		q.needs = append(q.needs, w.Need)
	}
	in.setOpening(w.Client, true)
}

func (in *Inode) setOpening(client uint64, opening bool) {
	if rec := in.Caps.Get(client); rec != nil {
		rec.Opening = opening
		in.Caps.Note(rec)
	}
}

// DisturbOpensOf has the next WakeOpens wake the opens of a client.
func (in *Inode) DisturbOpensOf(client uint64) {
	if in.HasOpens() && in.file.opens.byClient[client] != nil {
		in.file.opens.due = append(in.file.opens.due, client)
	}
}

// DisturbOpens has the next WakeOpens wake all opens.
func (in *Inode) DisturbOpens() {
	if in.HasOpens() {
		in.file.opens.allDue = true
	}
}

// WakeOpens wakes the opens that were disturbed, or all opens if the need of any is available.
func (in *Inode) WakeOpens(available func(need caps.Bits) bool) {
	if !in.HasOpens() {
		return
	}
	q := in.file.opens
	for _, client := range q.due {
		q.woken += len(q.byClient[client])
	}
	waiting := len(q.list) - q.woken
	if q.allDue || waiting <= max(fewOpens, q.woken) || slices.ContainsFunc(q.needs, available) {
		in.file.opens = nil
		for i := range q.list {
			in.wakeOpen(&q.list[i])
		}
		return
	}
	for _, client := range q.due {
		for _, i := range q.byClient[client] {
			in.wakeOpen(&q.list[i])
		}
		delete(q.byClient, client)
	}
	q.due = q.due[:0]
}

func (in *Inode) wakeOpen(w *WaitingOpen) {
	if wake := w.Wake; wake != nil {
		w.Wake = nil
		in.setOpening(w.Client, false)
		wake()
	}
}
