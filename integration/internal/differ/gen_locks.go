package differ

import "golang.org/x/sys/unix"

// locks takes, converts and tests locks without waiting, while descriptors are closed and reopened.
func (g *generator) locks() {
	kinds := pick(g, []string{"flock"}, []string{"ofd-setlk"}, []string{"setlk"}, []string{"flock", "setlk", "ofd-setlk"})
	actors := []actor{0, 1, 2}
	reopen := func(fd int) Step { return open(fd, pick(g, "f", "g"), unix.O_RDWR, 0) }
	g.create(rootA, "f", 0o666)
	g.add(rootA, Step{Op: "link", Path: "f", Arg: "g"})
	for _, a := range actors {
		g.add(a, reopen(1), reopen(2))
	}
	for range 80 {
		a := pick(g, actors...)
		lock := Step{Op: pick(g, kinds...), FD: pick(g, 1, 1, 2), Flags: pick(g, unix.F_RDLCK, unix.F_WRLCK, unix.F_WRLCK)}
		if lock.Op != "flock" {
			lock.Off, lock.Len = g.Int64N(6), g.Int64N(4)
		}
		switch g.IntN(8) {
		case 0, 1: // the close must release the lock before it returns
			g.add(a, lock, Step{Op: "close", FD: lock.FD})
			g.add((a+1)%3, lock)
			g.add(a, reopen(lock.FD))
			continue
		case 2: // and must not touch the lock of the next open
			g.add(a, lock, reopen(lock.FD))
		case 3:
			g.add(pick(g, actors...), Step{Op: "dup-close", FD: lock.FD})
		case 4, 5:
			lock.Flags = unix.F_UNLCK
		case 6:
			lock.Op = pick(g, "getlk", "ofd-getlk")
		}
		g.add(a, lock)
	}
}

// waiter uses the free part of a range for which another process waits.
func (g *generator) waiter() {
	cast := g.Perm(len(identities))
	holder, waiter, third := actor(cast[0]), actor(cast[1]), actor(cast[2])
	lock := func(op string, kind int, off, length int64) Step {
		return Step{Op: op, FD: 1, Flags: kind, Off: off, Len: length}
	}
	g.create(rootA, "f", 0o666)
	for _, a := range []actor{holder, waiter, third} {
		g.add(a, open(1, "f", unix.O_RDWR, 0))
	}
	g.add(holder, lock("setlk", pick(g, unix.F_RDLCK, unix.F_WRLCK), 0, 1))
	wait := lock("setlkw", unix.F_WRLCK, 0, 4)
	wait.Timing = blocking
	g.add(waiter, wait)
	for range 4 {
		off, kind := g.Int64N(5), pick(g, unix.F_RDLCK, unix.F_WRLCK)
		// A blocking request of the third process may queue behind the waiter, for fairness.
		g.add(third, lock(pick(g, "setlk", "getlk"), kind, off, 1), lock("setlk", unix.F_UNLCK, off, 1))
		g.add(holder, lock(pick(g, "setlk", "setlkw"), kind, off+1, 1), lock("setlk", unix.F_UNLCK, off+1, 1))
	}
	g.add(holder, pick(g, lock("setlk", unix.F_UNLCK, 0, 0), Step{Op: "close", FD: 1}, Step{Op: "dup-close", FD: 1}))
	g.add(waiter, lock("getlk", unix.F_WRLCK, 0, 0))
	g.add(third, lock("setlk", unix.F_RDLCK, g.Int64N(5), 1))
}
