package lockcert

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

func blocksCoverData(t *T) {
	const size = 256 << 10
	w := t.file("f", 2)
	a, b := w[0], w[1]
	a.ok(Step{Op: "ftruncate", Len: size})
	a.ok(stat("f"))
	data := make([]byte, size)
	for i := range data {
		data[i] = byte(t.rng.Uint32()) // so that it cannot be compressed
	}
	b.ok(pwrite(0, 0, string(data)))
	b.ok(Step{Op: "fsync"})
	b.ok(closes(0))
	e := a.ok(stat("f"))
	a.must(e, e.Stat.Blocks*512 >= size, "of %d blocks at least, not %d", size/512, e.Stat.Blocks)
}

func futureMtime(t *T) {
	w := t.file("f", 2)
	a, b := w[0], w[1]
	tomorrow := t.latestTime() + 24*60*60
	a.ok(pwrite(0, 0, "old"))
	a.ok(Step{Op: "utimes", P: "f", Len: tomorrow})
	b.says("old", pread(0, 0, 3))
	a.ok(pwrite(0, 0, "new"))
	a.ok(Step{Op: "fsync"})
	e := b.ok(stat("f"))
	b.must(e, e.Stat.Mtime < tomorrow, "modified today")
}

func appendPosition(t *T) {
	const record = "record\n"
	flock := kinds[0]
	for i := range 2 {
		t.W(i).ok(openAs(0, "f", unix.O_WRONLY|unix.O_CREAT|unix.O_APPEND))
	}
	for i := range 6 {
		w, end := t.W(i%2), int64((i+1)*len(record))
		w.ok(wait(flock.exclusive()))
		w.ok(Step{Op: "append", Data: record})
		e := w.ok(Step{Op: "tell"})
		w.must(e, e.N == end, "%d", end)
		w.ok(flock.unlock())
	}
}

func accessTime(t *T) {
	const longAgo = 1_000_000_000
	a, b := t.W(0), t.W(1)
	if a.order(order{Action: isNoatime, Path: t.dirs[a.w.mount]}).Yes {
		t.skipf("the mount says noatime")
	}
	a.ok(create("f", "data"))
	a.ok(Step{Op: "utimes", P: "f", Len: longAgo})
	b.ok(stat("f"))
	a.says("data", readAll("f"))
	for end := time.Now().Add(t.patience); ; time.Sleep(t.grace) {
		inTime := time.Now().Before(end)
		e := b.ok(stat("f"))
		if e.Stat.Atime > longAgo {
			return
		}
		b.must(e, inTime, "accessed today")
		t.trace = t.trace[:len(t.trace)-1]
	}
}

func linkBesideRemoval(t *T) {
	a := t.W(0)
	a.ok(mkdir("d"))
	a.ok(create("d/kept", ""))
	link := func(to string) Step { return Step{Op: "link", P: "d/kept", Q: to} }
	t.again(func(int) {
		t.raceOK(
			slices.Repeat([]Step{link("a"), create("b", ""), rename("b", "a"), unlink("a")}, racesPerRound),
			slices.Repeat([]Step{link("d/x"), unlink("d/x"), stat("d/kept")}, racesPerRound),
			slices.Repeat([]Step{stat("d/kept")}, 10*racesPerRound))
	})
}
