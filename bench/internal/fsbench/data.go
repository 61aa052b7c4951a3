package fsbench

import (
	"errors"
	"math/rand/v2"

	"golang.org/x/sys/unix"
)

const (
	smallBlock = 4 << 10
	largeBlock = 1 << 20
	randomOps  = 20000
)

func (b *bench) smallWrite() (res result, err error) {
	data := noise(smallBlock)
	res, b.small, err = b.populate("small", b.count, func(path string) error {
		return withFile(path, createNew, func(fd int) error { return write(fd, data) })
	})
	return res, errors.Join(err, syncfs(b.a))
}

func (b *bench) smallWriteFsync() (result, error) {
	data := noise(smallBlock)
	res, _, err := b.populate("synced", max(b.count/4, 1), func(path string) error {
		return withFile(path, createNew, func(fd int) error { return writeSync(fd, data) })
	})
	return res, err
}

func readSmall(path string) error {
	var buf [smallBlock]byte
	return withFile(path, unix.O_RDONLY, func(fd int) error { return pread(fd, buf[:], 0) })
}

// fileIO times n operations on one file, and a final fsync if it is open for writing.
func (b *bench) fileIO(name string, flags, n int, op func(fd, i int) error) (res result, err error) {
	fd, err := open(b.a+"/"+name, flags)
	if err != nil {
		return res, err
	}
	defer closeInto(&err, fd)
	return b.measure(1, func(w *worker) error {
		if err := w.repeat(n, func(i int) error { return op(fd, i) }); err != nil || flags == unix.O_RDONLY {
			return err
		}
		return fsync(fd)
	})
}

// perMB converts a result from large blocks to megabytes.
func perMB(res result) result {
	res.Rate *= largeBlock / 1e6
	res.CPU /= largeBlock / 1e6
	return res
}

// fill writes a large file, which the time limit may leave shorter than asked.
func (b *bench) fill(name string) (res result, size int64, err error) {
	data := noise(largeBlock)
	res, err = b.fileIO(name, createNew, b.bigMiB, func(fd, _ int) error { return write(fd, data) })
	if err == nil && res.Ops == 0 {
		err = errors.New("the time limit passed before the first write")
	}
	return perMB(res), int64(res.Ops) * largeBlock, err
}

func (b *bench) seqWrite() (res result, err error) {
	res, b.seqBytes, err = b.fill("seq")
	return res, err
}

func (b *bench) seqRead() (result, error) {
	buf := make([]byte, largeBlock)
	res, err := b.fileIO("seq", unix.O_RDONLY, int(b.seqBytes/largeBlock), func(fd, i int) error {
		return pread(fd, buf, int64(i)*largeBlock)
	})
	return perMB(res), err
}

func (b *bench) seqReadWarm() (result, error) {
	if res, err := b.seqRead(); err != nil {
		return res, err
	}
	return b.seqRead()
}

func (b *bench) randIO(flags int, op func(fd int, p []byte, off int64) error) (result, error) {
	buf, offsets := noise(smallBlock), rand.New(rand.NewPCG(1, 2))
	return b.fileIO("rand", flags, randomOps, func(fd, _ int) error {
		return op(fd, buf, offsets.Int64N(b.randBytes/smallBlock)*smallBlock)
	})
}

func (b *bench) randWrite() (res result, err error) {
	if _, b.randBytes, err = b.fill("rand"); err != nil {
		return res, err
	}
	return b.randIO(unix.O_RDWR, pwrite)
}

func (b *bench) randRead() (result, error) { return b.randIO(unix.O_RDONLY, pread) }

func (b *bench) fsyncAppend() (result, error) {
	data := noise(smallBlock)
	return b.fileIO("log", createNew|unix.O_APPEND, b.rounds(), func(fd, _ int) error { return writeSync(fd, data) })
}
