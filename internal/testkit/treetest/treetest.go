// Package treetest makes a directory tree with every kind of inode, and compares trees.
package treetest

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// OddName would break a line and colour a terminal, and is not UTF-8.
const OddName = "odd\n\x1b[31m\xff"

// Must ends the test on any of the errors.
func Must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// ACL returns the xattr value that gives the owner all rights, and lets one other user read.
func ACL(user uint32) []byte {
	const none = ^uint32(0)
	value := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range [][3]uint32{{0x01, 7, none}, {0x02, 4, user}, {0x04, 0, none}, {0x10, 4, none}, {0x20, 0, none}} {
		value = binary.LittleEndian.AppendUint32(value, e[0]|e[1]<<16) // tag and rights
		value = binary.LittleEndian.AppendUint32(value, e[2])
	}
	return value
}

// Fill populates a directory. Devices and other owners need root, and are left out otherwise.
func Fill(t testing.TB, root string) {
	t.Helper()
	at := func(name string) string { return root + "/" + name }
	write := func(name string, size int) error {
		return os.WriteFile(at(name), bytes.Repeat([]byte(name+"."), size)[:size], 0o644)
	}
	Must(t, os.MkdirAll(at("a/b"), 0o755), os.Mkdir(at("shared"), 0o755), os.Mkdir(at("readonly"), 0o755),
		write("empty", 0), write("a/small", 100), write("a/b/long", 2<<20+5), write(OddName, 7), write("setid", 9),
		write("shared/plain", 3), write("shared/acl", 3), write("readonly/file", 3), write("sparse", 5000),
		os.Link(at("a/small"), at("a/b/second")), os.Link(at("a/small"), at("shared/third")),
		os.Symlink("a/small", at("symlink")), os.Symlink("/nowhere", at("a/dangling")), os.Symlink("..", at("a/loop")),
		unix.Mkfifo(at("fifo"), 0o640), unix.Mknod(at("socket"), unix.S_IFSOCK|0o600, 0),
		os.Link(at("fifo"), at("a/fifo2")), write("hole", 0), os.Truncate(at("hole"), 3<<20))
	sparse, err := os.OpenFile(at("sparse"), os.O_WRONLY, 0)
	Must(t, err)
	_, err = sparse.WriteAt([]byte("island"), 2<<20)
	Must(t, err, sparse.Truncate(5<<20+1), sparse.Close())
	if os.Geteuid() == 0 {
		netRaw := []byte{1, 0, 0, 2, 0, 0x20, 0, 0, 19: 0}
		Must(t, unix.Mknod(at("null"), unix.S_IFCHR|0o666, int(unix.Mkdev(1, 3))),
			os.Lchown(at("setid"), 1001, 1002), os.Lchown(at("symlink"), 1003, 1004), os.Lchown(at("shared"), 1005, 1006),
			unix.Setxattr(at("setid"), "security.capability", netRaw, 0),
			unix.Lsetxattr(at("symlink"), "trusted.note", []byte("on a link"), 0))
	}
	Must(t, unix.Setxattr(at("readonly/file"), "user.long", bytes.Repeat([]byte{0, 1}, 500), 0),
		unix.Setxattr(at("a"), "user.empty", nil, 0), unix.Setxattr(root, "user.root", []byte("x"), 0),
		unix.Setxattr(at("shared/acl"), "system.posix_acl_access", ACL(7), 0),
		unix.Setxattr(at("shared"), "system.posix_acl_default", ACL(8), 0),
		unix.Chmod(at("setid"), 0o6755), unix.Chmod(at("shared"), 0o3777), unix.Chmod(at("empty"), 0o666),
		unix.Chmod(at("readonly/file"), 0o444), unix.Chmod(at("readonly"), 0o555))
	var n int64
	Must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		n++
		times := []unix.Timespec{{Sec: 1e9 + n, Nsec: 1}, {Sec: 15e8 + n, Nsec: 123456789}}
		return errors.Join(err, unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW))
	}))
}
