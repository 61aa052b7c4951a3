package churn

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

const pageBytes = 4096

// span returns a range that starts at or near the edge of a page or an object.
func (t *turn) span() (off, length int64) {
	edge := pick[int64](t.rng, 0, 0, pageBytes, 16*pageBytes, objectBytes)
	off = max(0, edge+pick(t.rng, 0, t.rng.Int64N(6000)-3000))
	return off, 1 + t.rng.Int64N(pick[int64](t.rng, 100, 20000, objectBytes, 3*objectBytes/2))
}

func (t *turn) pwrite(off, length int64) differ.Step {
	return differ.Step{Op: "pwrite", FD: fd, Off: off, Len: length, Fill: byte(1 + t.rng.IntN(255)), Content: t.contentKind()}
}

// onSomeFile runs calls on a random file of the home.
func (t *turn) onSomeFile(flags int, steps ...differ.Step) error {
	name, err := t.some(t.home.tree, filetree.Entry.IsFile)
	if err != nil {
		return err
	}
	return t.withFile(name, flags, steps...)
}

// someEntry returns any path but the home itself.
func (t *turn) someEntry() (string, error) {
	root := t.home.tree["."].Ino
	return t.some(t.home.tree, func(e filetree.Entry) bool { return e.Ino != root })
}

// create makes files of all kinds: inline, replicated, and large enough to be encoded.
func create(t *turn) error {
	name, err := t.newName("f")
	if err != nil {
		return err
	}
	size := pick(t.rng, 1+t.rng.Int64N(pageBytes), 1+t.rng.Int64N(objectBytes), objectBytes+t.rng.Int64N(objectBytes))
	return t.withFile(name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL, t.pwrite(0, size))
}

func write(t *turn) error {
	flags := pick(t.rng, unix.O_RDWR, unix.O_RDWR, unix.O_WRONLY, unix.O_RDWR|unix.O_TRUNC)
	off, length := t.span()
	return t.onSomeFile(flags, t.pwrite(off, length))
}

// update reads a range of a large file and overwrites it, as a database does.
func update(t *turn) error {
	name, err := t.some(t.home.tree, func(e filetree.Entry) bool { return e.Data.Size() >= objectBytes/2 })
	if err != nil {
		return err
	}
	size := t.home.tree[name].Data.Size()
	off := t.rng.Int64N(size)
	length := 1 + t.rng.Int64N(size-off)
	return t.withFile(name, unix.O_RDWR, differ.Step{Op: "pread", FD: fd, Off: off, Len: length}, t.pwrite(off, length))
}

func readRange(t *turn) error {
	off, length := t.span()
	return t.onSomeFile(unix.O_RDONLY, differ.Step{Op: "pread", FD: fd, Off: off, Len: length})
}

func truncate(t *turn) error {
	off, length := t.span()
	return t.onSomeFile(unix.O_WRONLY, differ.Step{Op: "ftruncate", FD: fd, Off: pick(t.rng, off, length, off+length)})
}

func punch(t *turn) error {
	const hole = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	off, length := t.span()
	return t.onSomeFile(unix.O_RDWR, differ.Step{Op: "fallocate", FD: fd, Off: off, Len: length, Flags: hole})
}

// adoptZeros follows a punch that has failed, perhaps half way. The model takes the zeros that the file
// has within the range of that call, and nothing else.
func (t *turn) adoptZeros(name string, call differ.Step) error {
	tree, err := t.readHome(t.mount)
	if err != nil {
		return err
	}
	got, want := tree[name].Data.Bytes(), t.home.tree[name].Data.Bytes()
	for i := call.Off; i < min(call.Off+call.Len, int64(len(got)), int64(len(want))); i++ {
		if got[i] == 0 {
			want[i] = 0
		}
	}
	return errors.Join(overwrite(filepath.Join(t.home.model, name), want), t.home.reload())
}

// maxDirs limits the directories of a home.
const maxDirs = 6

func mkdir(t *turn) error {
	name, err := t.newName("d")
	if err != nil || len(t.home.tree.Paths(filetree.Entry.IsDir)) >= maxDirs {
		return errSkipped
	}
	return t.calls(differ.Step{Op: "mkdir", Path: name, Mode: 0o755})
}

// startJobs fills a new directory on each of two mounts, which a busy rank may place.
func startJobs(t *turn) error {
	name, err := t.newName("j")
	if err != nil || len(t.home.tree.Paths(filetree.Entry.IsDir)) >= maxDirs {
		return errSkipped
	}
	for i, job := range []*turn{t, t.as(t.uid, t.soundMount(t.mount))} {
		dir := fmt.Sprintf("%s-%d", name, i)
		if err := job.calls(differ.Step{Op: "mkdir", Path: dir, Mode: 0o755}); err != nil {
			return err
		}
		if err := job.withFile(dir+"/"+t.unique("f"), unix.O_RDWR|unix.O_CREAT|unix.O_EXCL, t.pwrite(0, pageBytes)); err != nil {
			return err
		}
	}
	return nil
}

func link(t *turn) error {
	from, err := t.some(t.home.tree, filetree.Entry.IsFile)
	if err != nil {
		return err
	}
	to, err := t.newName("l")
	if err != nil {
		return err
	}
	return t.calls(differ.Step{Op: "link", Path: from, Arg: to})
}

// rename moves an entry to a new name, or over another entry.
func rename(t *turn) error {
	from, err := t.someEntry()
	if err != nil {
		return err
	}
	to, err := t.newName("r")
	if err != nil || t.oneIn(4) {
		to, err = t.someEntry()
	}
	if err != nil {
		return err
	}
	return t.calls(differ.Step{Op: "rename", Path: from, Arg: to})
}

func (t *turn) removal(name string) differ.Step {
	if t.home.tree[name].IsDir() {
		return differ.Step{Op: "rmdir", Path: name}
	}
	return differ.Step{Op: "unlink", Path: name}
}

func remove(t *turn) error {
	name, err := t.someEntry()
	if err != nil {
		return err
	}
	return t.calls(t.removal(name))
}

func removeTree(t *turn) error {
	dir, err := t.some(t.home.tree, filetree.Entry.IsDir)
	if err != nil || dir == "." {
		return errSkipped
	}
	var steps []differ.Step
	for _, name := range slices.Backward(t.home.tree.Paths(func(filetree.Entry) bool { return true })) {
		if filetree.Within(name, dir) {
			steps = append(steps, t.removal(name))
		}
	}
	return t.calls(steps...)
}

// chmod never lets others create entries, so a home's owner keeps owning most of it.
func chmod(t *turn) error {
	name, err := t.some(t.home.tree, func(e filetree.Entry) bool { return !e.IsSymlink() })
	if err != nil {
		return err
	}
	mode := pick[uint32](t.rng, 0o600, 0o644, 0o666, 0o444)
	if t.home.tree[name].IsDir() {
		mode = pick[uint32](t.rng, 0o700, 0o755)
	}
	return t.calls(differ.Step{Op: "chmod", Path: name, Mode: mode})
}

func setxattr(t *turn) error {
	name, err := t.some(t.home.tree, func(e filetree.Entry) bool { return !e.IsSymlink() })
	if err != nil {
		return err
	}
	value := fmt.Append(nil, t.rng.IntN(1000))
	return t.calls(differ.Step{Op: "setxattr", Path: name, Arg: pick(t.rng, "user.a", "user.b"), Value: value})
}

func check(t *turn) error { return t.checkHome(t.mount, finding{rule: sameTree}) }

// migrate pins the home to a random rank.
func migrate(t *turn) error {
	if t.harm.Full {
		return errSkipped
	}
	rank := fmt.Append(nil, t.rng.IntN(ranks+1)-1) // -1 leaves the home to the balancer
	_, err := t.succeed(differ.Step{Op: "setxattr", Path: t.inHome("."), Arg: "ceph.dir.pin", Value: rank})
	return err
}
