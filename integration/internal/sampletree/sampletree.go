// Package sampletree writes a tree with one of everything that a volume stores, and changes it.
// The same calls give the same tree on any file system. It needs root.
package sampletree

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	links   = 130 // of one file
	entries = 130 // of a directory that is to be fragmented
	mib     = 1 << 20
)

// acl is user::rwx user:60001:rw- group::r-x mask::rwx other::--- in the xattr format.
const acl = "\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + "\x02\x00\x06\x00\x61\xea\x00\x00" +
	"\x04\x00\x05\x00\xff\xff\xff\xff" + "\x10\x00\x07\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"

// MakeDirs creates dir with the directories rank0, rank1, shared and homes, for the caller to pin.
func MakeDirs(dir string) (err error) {
	for _, name := range []string{"rank0", "rank1", "shared", "homes/0", "homes/1", "homes/2", "homes/3"} {
		err = errors.Join(err, os.MkdirAll(dir+"/"+name, 0o755))
	}
	return err
}

// Fill follows MakeDirs.
func Fill(dir string) error {
	err := errors.Join(eachRank(dir, fillRank), write(dir+"/rank0/linked", 0, 5000))
	for i := range links {
		err = errors.Join(err, os.Link(dir+"/rank0/linked", linkName(dir, i)))
	}
	for i := range entries {
		err = errors.Join(err, write(fmt.Sprint(dir, "/rank1/large/", i), 0, max(0, 5-i)))
	}
	for i := range 4 {
		err = errors.Join(err, write(fmt.Sprint(dir, "/homes/", i, "/f"), 0, 10+i))
	}
	return err
}

func linkName(dir string, i int) string {
	return fmt.Sprint(dir, [...]string{"/rank0", "/rank1", "/shared"}[i%3], "/link", i)
}

func eachRank(dir string, do func(here, there string) error) error {
	return errors.Join(do(dir+"/rank0/", dir+"/rank1/"), do(dir+"/rank1/", dir+"/rank0/"))
}

func fillRank(here, there string) error {
	return errors.Join(
		os.Mkdir(here+"large", 0o755), os.MkdirAll(here+"a/b/c", 0o755), write(here+"a/b/c/deep", 0, 1),
		write(here+"empty", 0, 0), write(here+strings.Repeat("n", 255), 0, 2), write(here+"naïve \n名", 0, 3),
		write(here+"dense", 0, 4*mib+100),
		write(here+"sparse", 100, 5000), write(here+"sparse", 40*mib-10, 70000), write(here+"sparse", 1<<32, 9),
		write(here+"hole", 0, 0), os.Truncate(here+"hole", 100*mib),
		write(here+"regrown", 0, 90000), os.Truncate(here+"regrown", 1000), os.Truncate(here+"regrown", 9*mib),
		write(here+"punched", 0, 200000), punch(here+"punched", 5000, 150000),
		write(here+"setid", 0, 4), os.Chown(here+"setid", 60001, 60002), unix.Chmod(here+"setid", 0o6751),
		write(here+"dated", 0, 5), os.Chtimes(here+"dated", time.Unix(1e9, 1), time.Unix(4e9, 999999999)),
		write(here+"xattrs", 0, 6), setxattr(here+"xattrs", "user.long", strings.Repeat("\x00\xff", 500)),
		setxattr(here+"xattrs", "user.empty", ""), setxattr(here+"xattrs", "trusted.t", "t"),
		setxattr(here+"xattrs", "system.posix_acl_access", acl),
		unix.Chmod(here+"a", 0o3775), setxattr(here+"a", "system.posix_acl_default", acl), write(here+"a/heir", 0, 7),
		os.Symlink("a/heir", here+"symlink"), os.Link(here+"symlink", there+"linked-symlink"),
		unix.Mkfifo(here+"fifo", 0o640), unix.Mknod(here+"socket", unix.S_IFSOCK|0o600, 0),
		unix.Mknod(here+"device", unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))),
		// A file that outlives its first name, and a file and a directory that change ranks.
		write(here+"first", 0, 8), os.Link(here+"first", there+"second"), os.Link(here+"first", here+"third"),
		os.Remove(here+"first"),
		write(here+"leaving", 0, 9), os.Rename(here+"leaving", there+"arrived"),
		os.Rename(here+"a/b", there+"moved"),
	)
}

// Amend may follow Fill. It changes a few of the files.
func Amend(dir string) error {
	return errors.Join(
		os.Remove(linkName(dir, links-1)), os.Link(linkName(dir, 1), dir+"/late-link"), os.Remove(dir+"/rank1/large/1"),
		eachRank(dir, func(here, _ string) error {
			return errors.Join(write(here+"sparse", 20*mib, 11), os.Truncate(here+"dated", 2),
				setxattr(here+"xattrs", "user.late", "x"), os.Rename(here+"fifo", here+"a/fifo"))
		}))
}

// Change follows Fill or Amend. It changes something of every kind.
func Change(dir string) error {
	err := errors.Join(eachRank(dir, changeRank), os.Remove(dir+"/rank0/linked"), write(linkName(dir, 4), 4000, 3000))
	for i := range 20 {
		err = errors.Join(err, os.Remove(linkName(dir, i)), os.Rename(linkName(dir, 20+i), linkName(dir, links+i)),
			os.Link(linkName(dir, 50), linkName(dir, 2*links+i)),
			os.Rename(fmt.Sprint(dir, "/rank1/large/", 2+i), fmt.Sprint(dir, "/shared/", i)))
	}
	return errors.Join(err, os.RemoveAll(dir+"/homes/1"))
}

func changeRank(here, there string) error {
	return errors.Join(
		write(here+"dense", 4*mib-50, 300), punch(here+"dense", 100, 3*mib), write(here+"empty", 0, 12),
		os.Truncate(here+"sparse", 40*mib-5), os.Truncate(here+"sparse", 1<<32+100), write(here+"sparse", 60*mib, 13),
		write(here+"hole", 48*mib, 14), write(here+"regrown", 50000, 15), write(here+"punched", 70000, 16),
		os.Chown(here+"setid", 60003, -1), unix.Removexattr(here+"xattrs", "user.long"), unix.Chmod(here+"xattrs", 0o640),
		write(here+"a/new-heir", 0, 17), os.Remove(here+"symlink"), os.Rename(here+"arrived", here+"second"),
		os.Rename(here+"moved", there+"a/back"),
	)
}

// write writes n bytes that depend on off and n.
func write(path string, off int64, n int) error {
	data, rng := make([]byte, n), rand.NewPCG(uint64(off), uint64(n))
	for i := range data {
		data[i] = byte(rng.Uint64())
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, off)
	return errors.Join(err, f.Close())
}

func punch(path string, off, n int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n), f.Close())
}

func setxattr(path, name, value string) error {
	return os.NewSyscallError("setxattr "+path+" "+name, unix.Setxattr(path, name, []byte(value), 0))
}
