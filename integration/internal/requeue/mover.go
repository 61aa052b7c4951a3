package requeue

import (
	"fmt"
	"time"
)

const movedFiles = 8

// moverScript runs each line of its input. A move is a copy and, if that succeeds, the deletion of the original.
const moverScript = `
import os, pathlib, sys

def load(count):
    global contents
    contents = {n: pathlib.Path(f"in/{n}").read_bytes() for n in range(1, count + 1)}

copied = set()

def copy(n):
    pathlib.Path(f"out/{n}").write_bytes(contents[n])
    copied.add(n)

def delete(n):
    if n in copied:
        os.unlink(f"in/{n}")

def move(*numbers):
    for n in numbers:
        copy(n)
        delete(n)

def use_directories():
    for directory in map(pathlib.Path, ("in", "out")):
        for path in directory.iterdir():
            path.stat()
        (directory / "scratch").write_text("x")
        (directory / "scratch").unlink()

for line in sys.stdin:
    try:
        exec(line)
    except OSError as error:
        print(error)
`

// mover requeues a job without a lock, which moves synced files into a directory. The second run begins by
// replacing that directory if it looks empty, or takes some of the names. A copy of every file must be left.
func mover(t *trial) {
	forEach := fmt.Sprintf("for n in $(seq %d); do ", movedFiles)
	t.on(t.away, "mkdir in out; "+forEach+"seq $n 5000 >in/$n; done; sync in/* in out .")
	first := t.start(t.away, fmt.Sprintf("print(%q)", prompt), "python3", "-uc", moverScript)
	first.must(fmt.Sprintf("load(%d)", movedFiles))
	for range 25 { // the host earns the right to change the directories without asking
		first.must("use_directories()")
		time.Sleep(100 * time.Millisecond)
	}
	restart := pick(t, "rm -f out/scratch; rmdir --ignore-fail-on-non-empty out; mkdir -p out", "mkdir out/2 out/6")
	early, late, afterwards := "copy(2)", "", ""
	switch t.Rand.IntN(3) {
	case 0:
		early = "move(1, 2, 3, 4)"
	case 1: // the host's cache has expired by the time of the deletion
		late = "delete(2)"
	default:
		afterwards = "delete(2)"
	}
	t.note("%q, %q and %q beside %q", early, late, afterwards, restart)
	t.outage(func() { first.send(early) }, func() {
		t.on(t.other, restart+"; sync out .")
		first.send(late)
		time.Sleep(2 * time.Second) // the call should begin before the return
	})
	first.answer()
	first.answer()
	first.try(afterwards)
	for n := 5; n <= movedFiles; n++ {
		first.try(fmt.Sprintf("move(%d)", n))
	}
	t.settle()
	gone := t.on(t.other, forEach+"cmp -s in/$n <(seq $n 5000) || cmp -s out/$n <(seq $n 5000) 2>/dev/null || echo $n; done")
	if gone != "" {
		t.failf("no copy is left of these synced files:\n%s", gone)
	}
}
