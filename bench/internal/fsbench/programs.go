package fsbench

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// These workloads make the calls of ordinary programs, which are smaller and less regular than the others'.

// statThenCreate has two mounts take turns to create a file, after checking that its name is free.
func (b *bench) statThenCreate() (result, error) {
	dir, err := b.share("checked", mkdir)
	if err != nil {
		return result{}, err
	}
	names := rand.New(rand.NewPCG(1, 2))
	return b.measure(1, func(w *worker) error {
		return w.repeat(b.count, func(i int) error {
			path := fmt.Sprintf("%s/%x", dir[i%2], names.Uint64())
			_, err := exists(path)
			return errors.Join(err, touch(path))
		})
	})
}

// seqReadInPieces reads the large file 64 KiB at a time.
func (b *bench) seqReadInPieces() (result, error) {
	buf := make([]byte, 64<<10)
	res, err := b.fileIO("seq", unix.O_RDONLY, int(b.seqBytes/largeBlock), func(fd, i int) (err error) {
		for at := 0; at < largeBlock && err == nil; at += len(buf) {
			err = pread(fd, buf, int64(i)*largeBlock+int64(at))
		}
		return err
	})
	return perMB(res), err
}

// touchMappedPages loads from random pages of the large file. The kernel reads around each fault.
func (b *bench) touchMappedPages() (res result, err error) {
	err = withFile(b.a+"/seq", unix.O_RDONLY, func(fd int) error {
		mapped, err := unix.Mmap(fd, 0, int(b.seqBytes), unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return err
		}
		offsets := rand.New(rand.NewPCG(1, 2))
		var loaded [1]byte
		res, err = b.measure(1, func(w *worker) error {
			return w.repeat(b.count, func(int) error {
				copy(loaded[:], mapped[offsets.IntN(len(mapped)):])
				return nil
			})
		})
		return errors.Join(err, unix.Munmap(mapped))
	})
	return res, err
}

// checkpointOfMany has eight writers on each mount interleave records in a file that has its size already.
func (b *bench) checkpointOfMany(flags int) (res result, err error) {
	const writers, recordBytes = 16, 100 << 10
	records := max(b.bigMiB*largeBlock/recordBytes/writers, 1)
	file, err := b.share(fmt.Sprint("many", flags), func(path string) error {
		return errors.Join(touch(path), os.Truncate(path, int64(records)*writers*recordBytes))
	})
	if err != nil {
		return result{}, err
	}
	var fds [writers]int
	for i := range fds {
		if fds[i], err = open(file[i%2], unix.O_WRONLY|flags); err != nil {
			return res, err
		}
		defer closeInto(&err, fds[i])
	}
	aligned, err := unix.Mmap(-1, 0, recordBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return result{}, err
	}
	copy(aligned, noise(recordBytes))
	res, err = b.measure(writers, func(w *worker) error {
		err := w.repeat(records, func(i int) error { return pwrite(fds[w.id], aligned, int64(i*writers+w.id)*recordBytes) })
		return errors.Join(err, fsync(fds[w.id]))
	})
	return res, errors.Join(err, unix.Munmap(aligned))
}

// selectScript prints how many SELECTs it has made in the given time. Each is a transaction.
const selectScript = `
import sqlite3, sys, time
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.execute("create table t as select 1 as n")
count, end = 0, time.monotonic() + float(sys.argv[2])
while time.monotonic() < end:
    count += db.execute("select n from t").fetchall()[0][0]
print(count)
`

func (b *bench) sqliteSelect() (res result, err error) {
	seconds := min(b.limit, 5*time.Second).Seconds()
	out, err := output("python3", "-c", selectScript, b.a+"/select.db", fmt.Sprint(seconds))
	if err != nil {
		return res, fmt.Errorf("SQLite: %w", err)
	}
	_, err = fmt.Sscan(string(out), &res.Ops)
	res.Rate = float64(res.Ops) / seconds
	return res, err
}
