package scale

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// These rows grow what clients hold.

// unrelatedWork measures calls on files that have nothing to do with what the mount of dir holds.
func unrelatedWork(b *bench, dir string) {
	dir += "/unrelated"
	must(b.t, unix.Mkdir(dir, 0o755))
	b.measure("write another file", calls(), func(i int) error {
		return withFile(file(dir, i), unix.O_CREAT|unix.O_WRONLY, func(fd int) error { return writeAt(fd, []byte("data"), 0) })
	})
	b.measure("lock another file", calls(), func(i int) error {
		return withFile(file(dir, i), unix.O_RDWR, func(fd int) error { return lockByte(fd, unix.F_WRLCK, 0) })
	})
	b.measure("fsync another file", calls()/5, func(i int) error {
		return withFile(file(dir, i), unix.O_RDWR, func(fd int) error {
			return errors.Join(writeAt(fd, []byte("more"), 0), unix.Fsync(fd))
		})
	})
}

// openFiles grows the number of files that two mounts have open for appending.
func openFiles(b *bench, n int) {
	own, other, order := b.mount(), b.mount(), shuffled(n)
	fds := make([]int, 2*n)
	const flags = unix.O_CREAT | unix.O_RDWR | unix.O_APPEND
	b.measure("create and keep open", n, func(i int) (err error) {
		fds[i], err = open(file(own, i), flags)
		return err
	})
	b.measure("open, other client", n, func(i int) (err error) {
		fds[n+i], err = open(file(other, i), flags)
		return err
	})
	b.measure("append", calls()/5, func(i int) error { return writeAt(fds[order[i]], []byte("line\n"), 0) })
	// A lock refreshes the end of each append file that the other mount may have changed.
	b.measureBulk("first lock, per file", n, func() error {
		return withFile(own+"/lock", unix.O_CREAT|unix.O_RDWR, func(fd int) error { return unix.Flock(fd, unix.LOCK_EX) })
	})
	unrelatedWork(b, own)
	b.measure("close", 2*n, func(i int) error { return unix.Close(fds[i]) })
}

// locksOnOneFile grows the number of locked ranges of a file. Gaps keep them from merging.
func locksOnOneFile(b *bench, n int) {
	dir, order := b.mount(), shuffled(n)
	own, err := open(dir+"/f", unix.O_CREAT|unix.O_RDWR)
	must(b.t, err)
	other, err := open(b.mount()+"/f", unix.O_RDWR)
	must(b.t, err)
	b.measure("lock", n, func(i int) error { return lockByte(own, unix.F_WRLCK, 2*order[i]) })
	b.measure("conflict, other client", calls(), func(i int) error {
		return expect("error", lockByte(other, unix.F_WRLCK, 2*order[i]), error(unix.EAGAIN))
	})
	b.measure("lock a gap, other client", calls(), func(i int) error {
		return errors.Join(lockByte(other, unix.F_WRLCK, 2*order[i]+1), lockByte(other, unix.F_UNLCK, 2*order[i]+1))
	})
	b.measure("unlock", n/2, func(i int) error { return lockByte(own, unix.F_UNLCK, 2*order[i]) })
	b.measureBulk("close, per lock", n/2, func() error { return errors.Join(unix.Close(own), unix.Close(other)) })
}

// lockedFiles grows the number of files on which a mount holds a lock.
func lockedFiles(b *bench, n int) {
	own, other, order := b.mount(), b.mount(), shuffled(n)
	fds := make([]int, n)
	b.prepare(n, func(i int) (err error) {
		fds[i], err = open(file(own, i), unix.O_CREAT|unix.O_RDWR)
		return err
	})
	b.measure("flock", n, func(i int) error { return unix.Flock(fds[i], unix.LOCK_EX) })
	b.measure("conflict, other client", calls(), func(i int) error {
		return withFile(file(other, order[i]), unix.O_RDONLY, func(fd int) error {
			return expect("error", unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB), error(unix.EAGAIN))
		})
	})
	unrelatedWork(b, own)
	b.measure("close", n, func(i int) error { return unix.Close(fds[i]) })
}

// caps grows the number of inodes that a mount caches, in directories of a constant size.
func caps(b *bench, n int) {
	const perDir = 100
	writer, order := b.mount(), shuffled(n)
	path := func(root string, i int) string { return file(file(root, i/perDir), i) }
	b.prepare(n/perDir, func(i int) error { return unix.Mkdir(file(writer, i), 0o755) })
	b.prepare(n, func(i int) error { return create(path(writer, i)) })
	b.unmount(writer)

	holder, other := b.mount(), b.mount()
	b.measure("stat", n, func(i int) error { return stat(path(holder, i)) })
	b.measure("stat again", n, func(i int) error { return stat(path(holder, order[i])) })
	// The same directories at each size, since each costs a listing and a request for its delegation.
	b.measure("chmod, other client", calls(), func(i int) error { return chmod(path(other, i), 0) })
	unrelatedWork(b, holder)
	b.measureBulk("unmount, per cap", n, func() error {
		b.unmount(holder)
		return nil
	})
}

// clients grows the number of mounts.
func clients(b *bench, n int) {
	roots := make([]string, n)
	b.measure("mount", n, func(i int) error {
		roots[i] = b.mount()
		return nil
	})
	private := func(i int) string { return fmt.Sprintf("%s/client%d", roots[i%n], i%n) }
	b.prepare(n, func(i int) error { return unix.Mkdir(private(i), 0o755) })
	b.measure("create, own directory", calls(), func(i int) error { return create(file(private(i), i)) })
	b.measure("create, shared directory", calls(), func(i int) error { return create(file(roots[i%n], i)) })

	rounds := calls() / 20
	b.measureBulk("chmod and stat, per client", rounds*n, func() error {
		return repeat(rounds, func(i int) error {
			return errors.Join(chmod(file(roots[0], 0), i), repeat(n, func(k int) error { return stat(file(roots[k], 0)) }))
		})
	})
	fds := make([]int, n)
	b.prepare(n, func(i int) (err error) {
		fds[i], err = open(file(roots[i], 1), unix.O_RDWR)
		return err
	})
	// The inode's record lists the write range of each client.
	b.measure("write under flock by turns", calls()/2, func(i int) error {
		fd := fds[i%n]
		return errors.Join(unix.Flock(fd, unix.LOCK_EX), writeAt(fd, []byte("data"), 0), unix.Flock(fd, unix.LOCK_UN))
	}, journal)
	b.prepare(n, func(i int) error { return unix.Close(fds[i]) })
}
