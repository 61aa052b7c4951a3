package scale

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// entries grows one directory.
func entries(b *bench, n int) {
	own, other, order := b.mount(), b.mount(), shuffled(n)
	b.measure("create", n, func(i int) error { return create(file(own, i)) })
	// The creator gives up its write caps some seconds later, which would count for another operation.
	b.unmount(own)
	own = b.mount()
	// A client that looks up many names lists the directory once. With n calls, each has a constant share of that.
	b.measure("stat, other client", n, func(i int) error { return stat(file(other, order[i])) })
	b.measure("stat of a missing name", calls(), func(i int) error {
		return expect("error", stat(file(other, n+i)), error(unix.ENOENT))
	})
	b.measureBulk("list, per entry", n, func() error { return list(other, n) })
	// Timing would decide when an idle client vacates the directory, and so how many calls are delegated.
	b.unmount(other)
	b.measure("rename", n, func(i int) error { return unix.Rename(file(own, i), file(own, n+i)) })
	other = b.mount()
	b.measure("create by turns", calls(), func(i int) error { return create(file([]string{own, other}[i%2], i)) })
	b.unmount(other)
	b.measure("unlink", n, func(i int) error { return unix.Unlink(file(own, n+order[i])) })
}

// cursor is an open directory. It reaches depths that no path can.
type cursor struct{ fd int }

func (b *bench) cursorAt(dir string) *cursor {
	fd, err := open(dir, unix.O_DIRECTORY)
	must(b.t, err)
	return &cursor{fd}
}

func (c *cursor) enter(name string) error {
	next, err := unix.Openat(c.fd, name, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	err = unix.Close(c.fd)
	c.fd = next
	return err
}

// rareRstats keeps the machine's speed out of the counts. Each propagation of recursive statistics
// updates all ancestors of a change, and by default there is one every second.
var rareRstats = []string{"--mds-rstat-lag", "1m"}

// depth grows a chain of directories.
func depth(b *bench, n int) {
	own, other := b.cursorAt(b.mount()), b.cursorAt(b.mount())
	b.measure("mkdir", n, func(int) error { return errors.Join(unix.Mkdirat(own.fd, "d", 0o755), own.enter("d")) })
	b.measure("descend, other client", n, func(int) error { return other.enter("d") })
	must(b.t, unix.Close(other.fd))

	// With n calls, each has a constant share of the propagation that ends a measurement.
	name := func(i int) string { return file(".", i) }
	b.measure("write a file at the bottom", n, func(i int) error {
		fd, err := unix.Openat(own.fd, name(i), unix.O_CREAT|unix.O_WRONLY|unix.O_CLOEXEC, 0o644)
		if err != nil {
			return err
		}
		return errors.Join(writeAt(fd, []byte("data"), 0), unix.Close(fd))
	})
	b.measure("rename at the bottom", n, func(i int) error { return unix.Renameat(own.fd, name(i), own.fd, name(n+i)) })
	b.measure("unlink at the bottom", n, func(i int) error { return unix.Unlinkat(own.fd, name(n+i), 0) })
	b.measure("rmdir", n, func(int) error {
		return errors.Join(own.enter(".."), unix.Unlinkat(own.fd, "d", unix.AT_REMOVEDIR))
	})
	must(b.t, unix.Close(own.fd))
}

// nameLength grows the names in a directory. They differ only at their ends.
func nameLength(b *bench, n int) {
	own, other, count := b.mount(), b.mount(), 2*calls()
	path := func(dir string, i int) string { return fmt.Sprintf("%s/%0*d", dir, n, i) }
	b.measure("create", count, func(i int) error { return create(path(own, i)) }, journal)
	b.measure("stat, other client", count, func(i int) error { return stat(path(other, i)) }, journal)
	b.measureBulk("list, per entry", count, func() error { return list(other, count) })
	b.measure("rename", count, func(i int) error { return unix.Rename(path(own, i), path(own, count+i)) }, journal)
	b.measure("unlink", count, func(i int) error { return unix.Unlink(path(own, count+i)) }, journal)
}

// linksToOneFile grows the link count of a file.
func linksToOneFile(b *bench, n int) {
	own, other, order := b.mount(), b.mount(), shuffled(n)
	target := own + "/target"
	must(b.t, create(target))
	b.measure("link", n, func(i int) error { return unix.Link(target, file(own, i)) })
	b.measure("stat, other client", calls(), func(i int) error { return stat(file(other, order[i])) })
	b.measure("chmod", calls(), func(i int) error { return chmod(target, i) })
	b.measure("rename", n, func(i int) error { return unix.Rename(file(own, order[i]), file(own, n+order[i])) })
	b.measure("unlink", n, func(i int) error { return unix.Unlink(file(own, n+i)) })
}

// linkedFiles grows the number of files with two names, as cp -al does.
func linkedFiles(b *bench, n int) {
	own, other, order := b.mount(), b.mount(), shuffled(n)
	must(b.t, unix.Mkdir(own+"/copy", 0o755))
	b.prepare(n, func(i int) error { return create(file(own, i)) })
	b.measure("link", n, func(i int) error { return unix.Link(file(own, i), file(own+"/copy", i)) })
	b.measure("stat, other client", calls(), func(i int) error { return stat(file(other+"/copy", order[i])) })
	b.measure("unlink the first name", n, func(i int) error { return unix.Unlink(file(own, order[i])) })
	b.measure("unlink the last name", n, func(i int) error { return unix.Unlink(file(own+"/copy", order[i])) })
}

// xattrs grows the number of xattrs of a file.
func xattrs(b *bench, n int) {
	own, other, order := b.mount()+"/f", b.mount()+"/f", shuffled(n)
	key, value := func(i int) string { return fmt.Sprintf("user.%06d", order[i]) }, make([]byte, 32)
	must(b.t, create(own))
	b.measure("setxattr", n, func(i int) error { return unix.Setxattr(own, key(i), value, unix.XATTR_CREATE) })
	b.measure("getxattr, other client", n, func(i int) error {
		size, err := unix.Getxattr(other, key(i), value)
		return errors.Join(err, expect("size", size, len(value)))
	})
	b.measure("chmod and stat by turns", calls(), func(i int) error { return errors.Join(chmod(own, i), stat(other)) })
	b.measure("removexattr", n, func(i int) error { return unix.Removexattr(own, key(i)) })
}
