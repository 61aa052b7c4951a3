package lockcert

import (
	"fmt"
	"slices"
)

// raceOK is freeRace for programs whose steps must all succeed.
func (t *T) raceOK(programs ...[]Step) []Event {
	all := t.freeRace(programs)
	if i := slices.IndexFunc(all, func(e Event) bool { return e.Errno != 0 }); i >= 0 {
		t.blame(all, fmt.Sprintf("%s answered %s, must succeed", all[i].Step, errnoName(all[i].Errno)), i)
	}
	return all
}

func (k kind) pastWaiter(t *T) {
	w := t.file("f", 3)
	holder, waiter, late := w[0], w[1], w[2]
	holder.ok(k.on(0, "R", 0, 1))
	p := waiter.waits(wait(k.exclusive()))
	late.ok(k.shared())
	late.ok(k.unlock())
	if k.name != "flock" {
		holder.ok(k.on(0, "W", 1, 1))
		holder.ok(wait(k.on(0, "W", 2, 1)))
	}
	p.granted(holder.ok(k.unlock()))
}

func (k kind) afterClose(t *T) {
	t.W(0).ok(create("f", ""))
	a, b := t.W(0), t.W(1)
	b.open("f")
	t.again(func(int) {
		for range 20 {
			t.trace = nil
			a.open("f")
			a.ok(k.exclusive())
			a.ok(closes(0))
			b.ok(k.exclusive())
			b.ok(k.unlock())
		}
		// Within one process the next request follows the close most closely.
		a.ok(rdwr(1, "f"))
		t.raceOK(slices.Repeat([]Step{rdwr(0, "f"), k.exclusive(), closes(0), k.on(1, "W", 0, 0), k.on(1, "U", 0, 0)}, 20))
		a.ok(closes(1))
	})
}

// reopened has each worker lock, close and lock again a file of its own, which the next one tries.
func (k kind) reopened(t *T) {
	name := func(i int) string { return fmt.Sprint("f", i%raceWorkers) }
	programs := make([][]Step, raceWorkers)
	for i := range programs {
		t.W(i).ok(create(name(i+1), ""))
		t.W(i).ok(rdwr(1, name(i+1)))
		programs[i] = []Step{rdwr(0, name(i)), wait(k.exclusive()), closes(0), rdwr(0, name(i)), wait(k.exclusive())}
	}
	t.again(func(int) {
		t.trace = t.raceOK(programs...)
		for i := range programs {
			t.W(i).fails(busy, k.on(1, "W", 0, 0))
		}
		for i := range programs {
			t.W(i).ok(closes(0))
		}
	})
}
