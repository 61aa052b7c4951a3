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

def move(*numbers):
    for n in numbers:
        pathlib.Path(f"out/{n}").write_bytes(contents[n])
        os.unlink(f"in/{n}")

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
	t.note("%s", restart)
	t.outage(func() { first.send("move(1, 2, 3, 4)") }, func() { t.on(t.other, restart+"; sync out .") })
	first.answer()
	for n := 5; n <= movedFiles; n++ {
		first.try(fmt.Sprintf("move(%d)", n))
	}
	t.settle()
	gone := t.on(t.other, forEach+"cmp -s in/$n <(seq $n 5000) || cmp -s out/$n <(seq $n 5000) 2>/dev/null || echo $n; done")
	if gone != "" {
		t.failf("no copy is left of these synced files:\n%s", gone)
	}
}
