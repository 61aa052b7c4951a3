package integration

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// account is a user whose primary group has its own number.
type account struct {
	id     int
	groups []int
	caps   uint32
}

const teamGroup = 61000

var (
	firstUser  = account{id: 61001}
	secondUser = account{id: 61002}
	teamMember = account{id: 61003, groups: []int{teamGroup}}
)

// do runs fn on a thread with the account's credentials, which ends with it.
func (u account) do(fn func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() { // the main thread would not end
			defer runtime.UnlockOSThread()
			done <- u.do(fn)
			return
		}
		caps := [2]unix.CapUserData{{Effective: u.caps, Permitted: u.caps}}
		err := errors.Join(unix.Setgroups(u.groups), unix.Setfsgid(u.id), unix.Setfsuid(u.id),
			unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0]))
		if err == nil {
			err = fn()
		}
		done <- err
	}()
	return <-done
}

// twoMountCase gets one empty directory, which all may write, through two mounts. Both paths end
// with a slash.
type twoMountCase struct {
	name string
	run  func(t *testing.T, a, b string)
}

func runOnTwoMounts(t *testing.T, cases ...twoMountCase) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	b := c.Mount("-o", "allow_other")
	for _, option := range []string{"noidmap", "idmap"} {
		a := c.Mount("-o", "allow_other,"+option)
		for _, x := range cases {
			t.Run(x.name+"-"+option, func(t *testing.T) {
				dir := "/" + x.name + "-" + option + "/"
				must(t, errors.Join(os.Mkdir(a+dir, 0), unix.Chmod(a+dir, 0o777)))
				x.run(t, a+dir, b+dir)
			})
		}
	}
}

func lstatOf(t *testing.T, path string) (st unix.Stat_t) {
	t.Helper()
	must(t, unix.Lstat(path, &st))
	return st
}

func makeOwned(t *testing.T, path string, uid, gid int, mode uint32) {
	t.Helper()
	must(t, errors.Join(os.WriteFile(path, []byte("data"), 0o600), unix.Chown(path, uid, gid), unix.Chmod(path, mode)))
}

// meanwhile repeats step until the returned function is called.
func meanwhile(t *testing.T, step func() error) (stop func()) {
	var over atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !over.Load() {
			if err := step(); err != nil {
				t.Error("the other side:", err)
				return
			}
		}
	})
	return func() { over.Store(true); wg.Wait() }
}

// unless drops the errors that a race allows.
func unless(err error, allowed ...unix.Errno) error {
	if slices.Contains(allowed, errnoOf(err)) {
		return nil
	}
	return err
}

// aclWithUser is an access ACL for mode 0757 that names a user.
func aclWithUser(uid int) []byte {
	acl := []byte{2, 0, 0, 0}
	for _, e := range [][3]uint32{{1, 7}, {2, 5, uint32(uid)}, {4, 5}, {0x10, 5}, {0x20, 7}} {
		acl = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(acl, e[0]|e[1]<<16), e[2])
	}
	return acl
}

const raceRounds = 120

// raceCreate opens one name with O_CREAT while the other mount links a file there and removes it.
func raceCreate(prepare func(t *testing.T, winner string), refused unix.Errno) func(*testing.T, string, string) {
	return func(t *testing.T, a, b string) {
		prepare(t, b+"winner")
		before := lstatOf(t, b+"winner")
		defer meanwhile(t, func() error {
			return errors.Join(unless(unix.Link(b+"winner", b+"x"), unix.EEXIST), unix.Unlink(b+"x"))
		})()
		check := func(fd int) error {
			var st unix.Stat_t
			if err := unix.Fstat(fd, &st); err != nil || refused == 0 || st.Ino != before.Ino {
				return err
			}
			return errors.New("opened a forbidden file")
		}
		must(t, teamMember.do(func() error {
			for opened := 0; opened < raceRounds; opened++ {
				if err := withFD(a+"x", unix.O_RDWR|unix.O_CREAT|unix.O_TRUNC, check); err != nil && !errors.Is(err, refused) {
					return err
				}
				time.Sleep(100 * time.Microsecond) // cached answers would use the rounds up
			}
			return nil
		}))
		if size := lstatOf(t, b+"winner").Size; refused != 0 && size != before.Size {
			t.Errorf("a refused open truncated the file to %d bytes", size)
		}
	}
}

func TestCreateRaces(t *testing.T) {
	runOnTwoMounts(t,
		twoMountCase{"private", raceCreate(func(t *testing.T, p string) { makeOwned(t, p, firstUser.id, teamGroup, 0o640) }, unix.EACCES)},
		twoMountCase{"group", raceCreate(func(t *testing.T, p string) { makeOwned(t, p, firstUser.id, teamGroup, 0o660) }, 0)},
		twoMountCase{"acl", raceCreate(func(t *testing.T, p string) {
			makeOwned(t, p, firstUser.id, firstUser.id, 0o666)
			must(t, unix.Setxattr(p, "system.posix_acl_access", aclWithUser(teamMember.id), 0))
		}, unix.EACCES)},
		twoMountCase{"symlink", raceCreate(func(t *testing.T, p string) { must(t, os.Symlink("target", p)) }, 0)},
		twoMountCase{"fifo", raceCreate(func(t *testing.T, p string) { must(t, errors.Join(unix.Mkfifo(p, 0), unix.Chmod(p, 0o666))) }, 0)},
		twoMountCase{"directory", func(t *testing.T, a, b string) {
			defer meanwhile(t, func() error { return errors.Join(unless(os.Mkdir(b+"x", 0o755), unix.EEXIST), os.Remove(b+"x")) })()
			for range raceRounds {
				must(t, unless(os.WriteFile(a+"x", nil, 0o644), unix.EISDIR))
			}
		}})
}

// raceSwap has a user try to take x away while the other mount swaps it with y, which the user
// may not touch.
func raceSwap(dirMode uint32, makeNode func(string) error, take func(x, elsewhere string) error) func(*testing.T, string, string) {
	return func(t *testing.T, a, b string) {
		must(t, errors.Join(unix.Chmod(b, dirMode), os.Mkdir(b+"own", 0o755), os.Chown(b+"own", firstUser.id, -1)))
		for round := range raceRounds / 4 {
			x, y := fmt.Sprint("x", round), fmt.Sprint("y", round)
			must(t, errors.Join(makeNode(b+x), os.Chown(b+x, firstUser.id, -1), makeNode(b+y)))
			protected := lstatOf(t, b+y).Ino
			stop := meanwhile(t, func() error {
				return unless(unix.Renameat2(unix.AT_FDCWD, b+x, unix.AT_FDCWD, b+y, unix.RENAME_EXCHANGE), unix.ENOENT)
			})
			err := firstUser.do(func() error {
				for {
					err := take(a+x, a+"own/"+x)
					lostTwoRaces := errors.Is(err, unix.ESTALE) && strings.HasSuffix(a, "-idmap/")
					if !errors.Is(err, os.ErrPermission) && !lostTwoRaces {
						return err
					}
				}
			})
			stop()
			must(t, err)
			var st unix.Stat_t
			if lstatOf(t, b+y).Ino != protected && (unix.Lstat(b+x, &st) != nil || st.Ino != protected) {
				t.Fatalf("round %d: the user removed root's entry", round)
			}
		}
	}
}

func TestRemovalRaces(t *testing.T) {
	file := func(p string) error { return os.WriteFile(p, nil, 0o644) }
	dir := func(p string) error { return os.Mkdir(p, 0o755) }
	runOnTwoMounts(t,
		twoMountCase{"unlink", raceSwap(0o1777, file, func(x, _ string) error { return unix.Unlink(x) })},
		twoMountCase{"rmdir", raceSwap(0o1777, dir, func(x, _ string) error { return unix.Rmdir(x) })},
		twoMountCase{"rename", raceSwap(0o1777, file, unix.Rename)},
		twoMountCase{"replace", raceSwap(0o1777, file, func(x, own string) error { return errors.Join(file(own), unix.Rename(own, x)) })},
		twoMountCase{"reparent", raceSwap(0o777, dir, unix.Rename)})
}

func TestOwnershipRules(t *testing.T) {
	runOnTwoMounts(t, twoMountCase{"setid", setIDBitsGoAsOnExt4}, twoMountCase{"chown", ownerChangedElsewhere},
		twoMountCase{"ctime", xattrsMoveCtimeAfterChmod})
}

func ownerChangedElsewhere(t *testing.T, a, b string) {
	must(t, unix.Chmod(a, 0o1777))
	changes := map[string]func(p string) error{
		"chmod":  func(p string) error { return unix.Chmod(p, 0o777) },
		"chgrp":  func(p string) error { return unix.Chown(p, -1, teamGroup) },
		"utimes": func(p string) error { return unix.Utimes(p, make([]unix.Timeval, 2)) },
		"acl":    func(p string) error { return unix.Setxattr(p, "system.posix_acl_access", aclWithUser(1), 0) },
		"unlink": unix.Unlink,
	}
	for name := range changes {
		makeOwned(t, a+name+"-lost", teamMember.id, 0, 0o644)
		makeOwned(t, a+name+"-gained", secondUser.id, 0, 0o644)
		makeOwned(t, a+name+"-capable", secondUser.id, 0, 0o644)
	}
	time.Sleep(time.Second) // the kernel caches the entries of a quiet directory
	admin := account{id: firstUser.id, caps: 1<<unix.CAP_FOWNER | 1<<unix.CAP_CHOWN}
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		try := func(who account, suffix string, owner int, want unix.Errno) {
			lstatOf(t, a+name+suffix)
			must(t, unix.Chown(b+name+suffix, owner, -1))
			expectErrno(t, name+suffix, who.do(func() error { return changes[name](a + name + suffix) }), want)
		}
		try(teamMember, "-gained", teamMember.id, 0)
		try(teamMember, "-lost", secondUser.id, unix.EPERM)
		try(admin, "-capable", teamMember.id, 0)
	}
}

func setIDBitsGoAsOnExt4(t *testing.T, a, b string) {
	writing := func(flags int, use func(int) error) func(string) error {
		return func(p string) error { return withFD(p, flags, use) }
	}
	write := func(fd int) error { _, err := unix.Write(fd, []byte("x")); return err }
	makeOwned(t, a+"source", 0, 0, 0o644)
	source, files := keptFD(t, a+"source", unix.O_RDONLY), 0
	check := func(what string, who account, owner int, change func(string) error, mode, want uint32) {
		files++
		name := fmt.Sprint(files)
		makeOwned(t, b+name, owner, teamGroup, mode)
		expectErrno(t, what, who.do(func() error { return change(a + name) }), 0)
		for _, dir := range []string{a, b} {
			if got := lstatOf(t, dir+name).Mode & 0o7777; got != want {
				t.Errorf("%s by %+v: mode %o became %o, want %o", what, who, mode, got, want)
			}
		}
	}
	capable := account{id: firstUser.id, caps: 1 << unix.CAP_FSETID}
	for what, change := range map[string]func(string) error{
		"write":                      writing(unix.O_WRONLY, write),
		"write with O_RDWR":          writing(unix.O_RDWR, write),
		"O_TRUNC":                    writing(unix.O_WRONLY|unix.O_TRUNC, func(int) error { return nil }),
		"truncate":                   func(p string) error { return unix.Truncate(p, 1) },
		"fallocate":                  writing(unix.O_WRONLY, func(fd int) error { return unix.Fallocate(fd, 0, 0, 8192) }),
		"fallocate keeping the size": writing(unix.O_WRONLY, func(fd int) error { return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, 0, 8192) }),
		"copy_file_range":            writing(unix.O_WRONLY, func(fd int) error { _, err := unix.CopyFileRange(source, new(int64), fd, nil, 2, 0); return err }),
	} {
		check(what, firstUser, secondUser.id, change, 0o6666, 0o666)
		check(what, teamMember, secondUser.id, change, 0o6666, 0o2666)
		check(what, teamMember, secondUser.id, change, 0o6777, 0o777)
		check(what, capable, secondUser.id, change, 0o6777, 0o6777)
		check(what, account{}, secondUser.id, change, 0o6666, 0o666)
	}
	setACL := func(p string) error { return unix.Setxattr(p, "system.posix_acl_access", aclWithUser(1), 0) }
	check("ACL", firstUser, firstUser.id, setACL, 0o6755, 0o4757)
	check("ACL", teamMember, teamMember.id, setACL, 0o2755, 0o2757)
	check("ACL", capable, capable.id, setACL, 0o2755, 0o2757)
	check("chgrp", firstUser, firstUser.id, func(p string) error { return unix.Chown(p, -1, firstUser.id) }, 0o6644, 0o644)
	check("chgrp", teamMember, teamMember.id, func(p string) error { return unix.Chown(p, -1, teamMember.id) }, 0o6644, 0o2644)
	check("empty chown", teamMember, teamMember.id, func(p string) error { return unix.Chown(p, -1, -1) }, 0o6755, 0o755)
}

func xattrsMoveCtimeAfterChmod(t *testing.T, a, b string) {
	put(t, a+"f", "")
	lstatOf(t, b+"f")
	for round := range 3 {
		must(t, unix.Chmod(b+"f", 0o600))
		before := lstatOf(t, b+"f").Ctim
		must(t, unix.Setxattr(a+"f", "user.x", []byte{byte(round)}, 0))
		if lstatOf(t, b+"f").Ctim == before {
			t.Errorf("round %d: ctime has not moved", round)
		}
	}
}
