package integration

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const longAgo = 1_000_000_000

func backdate(t *testing.T, path string) {
	t.Helper()
	must(t, unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{{Sec: longAgo}, {Nsec: unix.UTIME_OMIT}}, unix.AT_SYMLINK_NOFOLLOW))
}

func readWith(flags int) func(string) error {
	return func(path string) error {
		return withFD(path, flags, func(fd int) error {
			_, err := unix.Read(fd, make([]byte, 2))
			return err
		})
	}
}

func readMapped(path string) error {
	return withFD(path, unix.O_RDONLY, func(fd int) error {
		m, err := unix.Mmap(fd, 0, 1, unix.PROT_READ, unix.MAP_SHARED|unix.MAP_POPULATE)
		if err != nil {
			return err
		}
		return unix.Munmap(m)
	})
}

func TestAccessTimes(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	mnt := c.Mount()
	a, b := mnt+"/d/", c.Mount()+"/d/"
	mkdir(t, a+"dir")
	must(t, errors.Join(os.Symlink("file", a+"link"), os.WriteFile(a+"file", []byte("#!/bin/true\n"), 0o755)))
	must(t, os.WriteFile(a+"empty", nil, 0o644))
	read := readWith(unix.O_RDONLY)
	statAndRead := func(p string) error { _, err := os.ReadFile(p); return err }
	list := func(p string) error { _, err := os.ReadDir(p); return err }

	// expect uses name on one mount while both cache its attributes.
	expect := func(what, name string, use func(string) error, moves bool) {
		t.Helper()
		before := lstatOf(t, b+name)
		lstatOf(t, a+name)
		must(t, use(a+name))
		c.Must("sync", mnt)
		for _, dir := range []string{a, b} {
			if moves {
				testkit.Await(t, what+" moves the access time", func() bool { return lstatOf(t, dir+name).Atim != before.Atim })
			}
			if st := lstatOf(t, dir+name); st.Ctim != before.Ctim || st.Mtim != before.Mtim || !moves && st.Atim != before.Atim {
				t.Errorf("%s: %+v became %+v", what, before, st)
			}
		}
	}
	for _, x := range []struct {
		what, options, name string
		use                 func(string) error
		moves               bool
	}{
		{"open alone", "", "file", func(p string) error { return withFD(p, unix.O_RDONLY, func(int) error { return nil }) }, false},
		{"read", "", "file", read, true},
		{"cached read", "", "file", read, true},
		{"open of an empty file", "", "empty", func(p string) error { return withFD(p, unix.O_RDONLY, func(int) error { return nil }) }, cachesEveryHandle(t)},
		{"read of an empty file", "", "empty", statAndRead, true},
		{"mmap", "", "file", readMapped, true},
		{"exec", "", "file", func(p string) error { return exec.Command(p).Run() }, true},
		{"readdir", "", "dir", list, true},
		{"readlink", "", "link", func(p string) error { _, err := os.Readlink(p); return err }, true},
		{"O_NOATIME", "", "file", readWith(unix.O_NOATIME), false},
		{"noatime", "noatime", "file", read, false},
		{"read-only", "ro,relatime", "file", read, false},
		{"nodiratime", "nodiratime", "dir", list, false},
		{"read with nodiratime", "", "file", readWith(unix.O_RDWR), true},
	} {
		if x.options != "" {
			c.Must("mount", "-o", "remount,"+x.options, mnt)
		}
		backdate(t, b+x.name)
		expect(x.what, x.name, x.use, x.moves)
	}
	expect("a second read", "file", read, false)
	c.Must("mount", "-o", "remount,strictatime", mnt)
	expect("strictatime", "file", read, true)
}
