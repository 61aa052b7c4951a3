package fsbench

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// The stored workloads use data in the form that a pool gives it at rest: encoded or compressed. Each
// worker has a file with its share of -big.

func (b *bench) partBytes() int { return max(1, b.bigMiB/b.workers) * largeBlock }

func (b *bench) part(data []byte, file int) []byte {
	return data[file*b.partBytes():][:b.partBytes()]
}

// settle waits until all data has its final form, and returns the bytes that the servers use.
func (b *bench) settle() (int64, error) {
	out, err := b.asRoot(b.settleCommand)
	if err != nil {
		return 0, fmt.Errorf("settle command: %w", err)
	}
	return strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
}

// store writes all of data, whatever the time limit, and measures its space too.
func (b *bench) store(name string, data []byte) (result, error) {
	before, err := b.settle()
	if err != nil {
		return result{}, err
	}
	res, err := b.measure(b.workers, func(w *worker) error {
		w.deadline = w.deadline.Add(24 * time.Hour)
		own := b.part(data, w.id)
		return withFile(b.workerDir(name, w.id), createNew, func(fd int) error {
			err := w.repeat(len(own)/largeBlock, func(i int) error { return write(fd, own[i*largeBlock:][:largeBlock]) })
			return errors.Join(err, fsync(fd))
		})
	})
	if err != nil {
		return res, err
	}
	after, err := b.settle()
	res.Space = float64(after-before) / float64(len(data))
	return perMB(res), err
}

func (b *bench) storeRandom() (result, error) {
	return b.store("random", noise(b.workers*b.partBytes()))
}

// storeText repeats the Go files of the source trees.
func (b *bench) storeText() (result, error) {
	entries, err := b.loadTrees()
	if err != nil {
		return result{}, err
	}
	var text []byte
	for _, e := range entries {
		if strings.HasSuffix(e.path, ".go") {
			text = append(text, e.data...)
		}
	}
	if len(text) == 0 {
		return result{}, errors.New("-tree has no Go files")
	}
	size := b.workers * b.partBytes()
	b.text = bytes.Repeat(text, size/len(text)+1)[:size]
	return b.store("text", b.text)
}

// verify reads the bytes at off into buf, and compares them with those of the file's content.
func verify(fd int, buf, content []byte, off int) error {
	if err := pread(fd, buf, int64(off)); err != nil {
		return err
	}
	if !bytes.HasPrefix(content[off:], buf) {
		return fmt.Errorf("the %d bytes at %d are wrong", len(buf), off)
	}
	return nil
}

func (b *bench) readText() (result, error) {
	res, err := b.measure(b.workers, func(w *worker) error {
		own, buf := b.part(b.text, w.id), make([]byte, largeBlock)
		return withFile(b.workerDir("text", w.id), unix.O_RDONLY, func(fd int) error {
			return w.repeat(len(own)/largeBlock, func(i int) error { return verify(fd, buf, own, i*largeBlock) })
		})
	})
	return perMB(res), err
}

// scatteredBlocks times op on random blocks of the text, so far apart that none warms another.
func (b *bench) scatteredBlocks(flags int, op func(fd int, content []byte, off int) error) (result, error) {
	const apart = 256 << 10
	random := rand.New(rand.NewPCG(1, 2))
	return b.measure(1, func(w *worker) (err error) {
		for file := 0; file < b.workers && err == nil; file++ {
			places := random.Perm(b.partBytes() / apart)
			err = withFile(b.workerDir("text", file), flags, func(fd int) error {
				return w.repeat(len(places), func(i int) error {
					return op(fd, b.part(b.text, file), places[i]*apart+random.IntN(apart/smallBlock)*smallBlock)
				})
			})
		}
		return err
	})
}

func (b *bench) readTextBlocks() (result, error) {
	buf := make([]byte, smallBlock) // Go aligns it to its size, as O_DIRECT needs on a local disk
	return b.scatteredBlocks(unix.O_RDONLY|unix.O_DIRECT, func(fd int, content []byte, off int) error {
		return verify(fd, buf, content, off)
	})
}

func (b *bench) overwriteTextBlocks() (result, error) {
	return b.scatteredBlocks(unix.O_WRONLY, func(fd int, content []byte, off int) error {
		return errors.Join(pwrite(fd, content[off:][:smallBlock], int64(off)), fsync(fd))
	})
}
