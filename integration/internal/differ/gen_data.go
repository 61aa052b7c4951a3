package differ

import "golang.org/x/sys/unix"

// data writes, appends to, truncates and punches a file with two names. Half of the files are sparse.
func (g *generator) data() { g.dataSteps(func() {}) }

// restingData is data for an erasure-coded pool. Now and then the file is filled, synced and left
// alone for long enough to be encoded.
func (g *generator) restingData() {
	steps := 0
	g.dataSteps(func() {
		if steps++; steps%6 == 1 {
			g.add(g.root(), open(0, "f", unix.O_RDWR, 0), Step{Op: "pwrite", Len: 160<<10 + g.Int64N(9000), Fill: g.fill()},
				Step{Op: "fsync"}, Step{Op: "close"}, Step{Op: "rest"})
		}
	})
}

func (g *generator) dataSteps(beforeEach func()) {
	const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	edges := []int64{0, pageBytes, 16 * pageBytes}
	if g.oneIn(2) {
		edges = append(edges, objectBytes, pick[int64](g, 10*objectBytes, 1<<32))
	}
	reopen := func(a actor, fd int) {
		g.add(a, open(fd, pick(g, "f", "g"), pick(g, unix.O_RDWR, unix.O_RDWR, unix.O_RDWR, unix.O_RDONLY,
			unix.O_RDWR|unix.O_APPEND, unix.O_WRONLY|unix.O_APPEND, unix.O_RDWR|unix.O_TRUNC), 0))
	}
	g.add(g.root(), Step{Op: "mknod", Path: "f", Mode: unix.S_IFREG | 0o644}, Step{Op: "link", Path: "f", Arg: "g"})
	isOpen := [2][3]bool{}
	a := g.root()
	for range 60 {
		beforeEach()
		if g.oneIn(2) {
			a = g.root()
		}
		s := Step{FD: 1 + g.IntN(2)}
		if !isOpen[a][s.FD] {
			reopen(a, s.FD)
			isOpen[a][s.FD] = true
		}
		off, length := max(0, pick(g, edges...)+pick(g, 0, g.Int64N(6000)-3000)), pick(g, pageBytes, 1+g.Int64N(100), 1+g.Int64N(70000))
		switch g.IntN(13) {
		case 0, 1:
			s.Op, s.Off, s.Len, s.Fill = "pwrite", off, length, g.fill()
		case 2, 3:
			s.Op, s.Len, s.Fill = pick(g, "write", "locked-write"), length, g.fill()
		case 4, 5:
			s.Op, s.Off, s.Len = "pread", off, length
		case 6:
			s.Op, s.Off = "ftruncate", off
		case 7:
			s.Op, s.Off, s.Len, s.Flags = "fallocate", off, length, pick(g, 0, punch, punch, unix.FALLOC_FL_ZERO_RANGE)
		case 8:
			s = pick(g, g.utimes("f"), g.utimes("g"), Step{Op: "contents", Path: "f"})
		case 9:
			s.Op = pick(g, "fsync", "seek-end")
		case 10: // the other mount may then cache and buffer the file
			g.add(a, Step{Op: "close", FD: 3 - s.FD})
			s.Op, isOpen[a] = "close", [3]bool{}
		default:
			s = pick(g, g.lstat("f"), Step{Op: "fstat", FD: s.FD})
		}
		g.add(a, s)
	}
	g.inspect("f")
}

// accessTime reads a file whose access time is old, from the page cache or not.
func (g *generator) accessTime() {
	reader, read := g.anyone(), Step{Op: "contents", Path: "f"}
	g.create(g.root(), "f", 0o644)
	if g.oneIn(2) {
		g.add(reader, read)
	}
	g.add(g.root(), Step{Op: "utimes", Path: "f", Times: []unix.Timespec{{Sec: 1e9}, {Sec: 1e9}}})
	g.add(reader, read)
	g.add(g.root(), Step{Op: "await-atime", Path: "f"})
}

const mappedBytes = 3 * pageBytes

// mappings mixes shared mappings with read and write. It keeps to what a network file system can
// promise: msync publishes stores, a file lock makes a mapping current, and the write-back of a
// page undoes nobody's write.
func (g *generator) mappings() {
	actors := pick(g, []actor{0, 2}, []actor{0, 1}, []actor{0, 1, 2, 3})
	g.create(rootA, "f", 0o666)
	g.add(rootA, Step{Op: "truncate", Path: "f", Off: mappedBytes})
	for _, a := range actors {
		g.add(a, open(1, "f", unix.O_RDWR, 0), Step{Op: "mmap", FD: 1, Len: mappedBytes})
	}
	for range 12 {
		g.Shuffle(len(actors), func(i, j int) { actors[i], actors[j] = actors[j], actors[i] })
		a, lock := actors[0], pick(g, "flock", "setlk", "ofd-setlk")
		if g.oneIn(6) {
			g.add(a, Step{Op: "munmap"}, open(1, "f", unix.O_RDWR, 0), Step{Op: "mmap", FD: 1, Len: mappedBytes})
		}
		g.add(a, Step{Op: lock, FD: 1, Flags: unix.F_WRLCK})
		for range g.IntN(5) {
			s := Step{Op: pick(g, "store", "store", "load", "pwrite", "pread"), FD: 1, Off: g.Int64N(mappedBytes)}
			s.Len = 1 + g.Int64N(min(5000, mappedBytes-s.Off))
			if s.Op == "store" || s.Op == "pwrite" {
				s.Fill = g.fill()
			}
			g.add(a, s)
		}
		g.add(a, Step{Op: "msync"})
		if g.oneIn(2) {
			g.storeBesideWrite(a, actors[1])
		}
		g.add(a, Step{Op: lock, FD: 1, Flags: unix.F_UNLCK})
	}
	for _, a := range actors {
		g.add(a, Step{Op: "munmap"})
	}
	g.inspect("f")
}

// storeBesideWrite has one process store into a page while another writes other bytes of it.
func (g *generator) storeBesideWrite(storer, writer actor) {
	page := g.Int64N(mappedBytes/pageBytes) * pageBytes
	store := pick(g, Step{Op: "store"}, Step{Op: "stores", Timing: racing})
	store.Off, store.Len, store.Fill = page+2000+g.Int64N(1000), 100, g.fill()
	g.add(storer, store)
	g.add(writer, Step{Op: "pwrite", FD: 1, Off: page + g.Int64N(1000), Len: 100, Fill: g.fill()})
	if g.oneIn(2) {
		g.add(writer, Step{Op: "fsync", FD: 1})
	}
	g.add(storer, Step{Op: "msync"})
	g.add(pick(g, storer, writer), Step{Op: "pread", FD: 1, Off: page, Len: pageBytes})
}
