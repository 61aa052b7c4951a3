package integration

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// Python sizes its buffer by st_blksize.
func TestAWriterThatFollowsTheBlockSizeSendsFewRequests(t *testing.T) {
	const mib = 4
	c := harness.Up(t)
	mnt := c.Mount()
	f, err := os.Create(mnt + "/f")
	must(t, err)
	var st unix.Stat_t
	must(t, unix.Stat(f.Name(), &st))
	buffered := bufio.NewWriterSize(f, int(st.Blksize))
	for range mib << 10 {
		_, err := buffered.Write(make([]byte, 1<<10))
		must(t, err)
	}
	must(t, errors.Join(buffered.Flush(), f.Close()))
	if n := mountCounter(t, c, mnt, "mount_requests_total", `"WRITE"`); n == 0 || n > 16*mib {
		t.Errorf("%d MiB took %d WRITE requests", mib, n)
	}
}

// A larger read-ahead would save a sequential reader requests, and cost each of these loads as much.
func TestAPageFaultReadsLittle(t *testing.T) {
	const size = 16 << 20
	c := harness.Up(t, harness.Args("--osds", "1"))
	writer, mnt := c.Mount(), c.Mount()
	must(t, writeSynced(writer+"/f", bytes.Repeat([]byte{1}, size)))
	f, err := os.Open(mnt + "/f")
	must(t, err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	loaded := mapped[size/2]
	resident := make([]byte, size/os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), size, uintptr(unsafe.Pointer(&resident[0])))
	must(t, errors.Join(unix.Munmap(mapped), f.Close()))
	if read := bytes.Count(resident, []byte{1}) * os.Getpagesize(); errno != 0 || loaded != 1 || read == 0 || read > 256<<10 {
		t.Errorf("a load gave %d and read %d bytes; mincore: %v", loaded, read, errno)
	}
}

func TestASoleClientCausesNoRevokesOfItsFiles(t *testing.T) {
	const files = 20
	c := harness.Up(t, harness.Args("--osds", "1"))
	mnt := c.Mount("-o", "dirsync") // which takes no delegations
	name := func(i int) string { return fmt.Sprint(mnt, "/", i) }
	for i := range files {
		must(t, writeSynced(name(i), []byte("text")))
	}
	revokes := func() int { return mountCounter(t, c, "mds.a", "capstan_mds_cap_revokes_total") }
	for _, call := range []struct {
		name string
		run  func(path string) error
	}{
		{"chmod", func(path string) error { return os.Chmod(path, 0o600) }},
		{"chown", func(path string) error { return os.Chown(path, os.Getuid(), os.Getgid()) }},
		{"utimes", func(path string) error { return os.Chtimes(path, time.Unix(1, 0), time.Unix(2, 0)) }},
		{"setxattr", func(path string) error { return unix.Setxattr(path, "user.a", []byte("b"), 0) }},
		{"truncate", func(path string) error {
			f, err := os.OpenFile(path, os.O_RDWR, 0)
			must(t, err)
			for range 2 {
				_, err = f.WriteAt(make([]byte, 9000), 0)
				must(t, errors.Join(err, f.Truncate(0)))
			}
			return f.Close()
		}},
		{"link", func(path string) error { return os.Link(path, path+".link") }},
		{"rename", func(path string) error { return os.Rename(path+".link", path+".new") }},
		{"unlink", func(path string) error { return os.Remove(path + ".new") }},
	} {
		before := revokes()
		for i := range files {
			_, err := os.Stat(name(i))
			must(t, errors.Join(err, call.run(name(i))))
		}
		if n := revokes() - before; n > files/4 {
			t.Errorf("%d calls of %s caused %d revokes", files, call.name, n)
		}
	}
}
