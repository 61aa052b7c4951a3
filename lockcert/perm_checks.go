package lockcert

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"
)

// firstUser and the next few ids stand for users who have no other groups.
const firstUser = 60001

func as(user int, s Step) Step {
	s.User = user
	return s
}

func chmod(p string, mode int) Step { return Step{Op: "chmod", P: p, Flags: mode} }

// playAsUser makes a step with the file system ids of s.User. It goes through a descriptor of the
// check's directory, whose ancestors the user may not be allowed to search.
func (p *player) playAsUser(s Step) Event {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	e := Event{Step: s, Call: now(), Ret: now()}
	dir, err := unix.Open(p.dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err == nil {
		if err = errors.Join(unix.Setfsgid(s.User), unix.Setfsuid(s.User)); err == nil {
			e = p.playIn(fmt.Sprint("/proc/self/fd/", dir), s)
		}
		err = errors.Join(err, unix.Setfsuid(os.Geteuid()), unix.Setfsgid(os.Getegid()), unix.Close(dir))
	}
	if err != nil {
		e.Errno = errnoOf(err)
	}
	return e
}

// needUsers opens the check's directory to all, or skips a check that cannot act as other users.
func (t *T) needUsers() {
	if slices.ContainsFunc(t.hosts(), func(h *host) bool { return h.info.UID != 0 }) {
		t.skipf("it needs root, to act as other users")
	}
	t.W(0).ok(chmod(".", 0o777))
	for i := range t.mounts {
		if e := t.W(i).do(as(firstUser, list("."))); e.Errno != 0 {
			t.skipf("other users get %s: a FUSE mount needs allow_other", errnoName(e.Errno))
		}
	}
}

// racesPerRound is how many names are raced for even when the check's time is short.
const racesPerRound = 10

func createAsUsers(t *T) {
	t.needUsers()
	t.again(func(round int) {
		for i := range racesPerRound {
			s := put(fmt.Sprintf("r%d-%d", round, i), "")
			all := t.freeRace([][]Step{{as(firstUser, s)}, {as(firstUser+1, s)}})
			if x, y := all[0].Errno, all[1].Errno; min(x, y) != 0 || max(x, y) != unix.EACCES {
				t.blame(all, "one user must succeed and the other get EACCES", 0, 1)
			}
		}
	})
}

func createOverSymlink(t *T) {
	t.again(func(round int) {
		for i := range racesPerRound {
			name := fmt.Sprintf("r%d-%d", round, i)
			all := t.freeRace([][]Step{{put(name, name)}, {{Op: "symlink", P: name, Data: "target"}}})
			for j, e := range all {
				if e.Errno != 0 && (e.Op != "symlink" || e.Errno != unix.EEXIST) {
					t.blame(all, fmt.Sprintf("%s answered %s", e.Step, errnoName(e.Errno)), j)
				}
			}
			t.trace = all
			t.W(1).says(name, readAll(name))
		}
	})
}

func setIDCleared(t *T) {
	t.needUsers()
	w := t.file("f", 2)
	if e := w[0].do(Step{Op: "chgrp", P: "f", Flags: firstUser + 1}); e.Errno != 0 {
		t.skipf("root cannot change the group of a file: %s", errnoName(e.Errno))
	}
	for _, change := range []Step{pwrite(0, 0, "data"), {Op: "ftruncate", Len: 1}, put("f", "")} {
		w[0].ok(chmod("f", 0o6666))
		w[1].ok(as(firstUser, change))
		e := w[0].ok(stat("f"))
		w[0].must(e, e.Stat.Mode == 0o666, "mode 666")
	}
}
