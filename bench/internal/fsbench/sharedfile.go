package fsbench

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

const (
	checkpointRecord = 47008  // as in IO500's ior-hard
	lazyIOIoctl      = 0x9704 // CEPH_IOC_LAZYIO
)

// checkpoint is a way for two mounts to write records and fsync.
type checkpoint struct{ shared, interleaved, lazy bool }

func (c checkpoint) offset(mount, i, records int) int64 {
	if c.interleaved {
		i = 2*i + mount
	} else if c.shared {
		i += mount * records
	}
	return int64(i) * checkpointRecord
}

// label makes both ends of a record unique.
func label(p []byte, mount, i int) []byte {
	binary.LittleEndian.PutUint64(p, uint64(2*i+mount+1))
	copy(p[len(p)-8:], p[:8])
	return p
}

// run counts each record that the other mount does not read back as a violation.
func (c checkpoint) run(b *bench) (res result, err error) {
	var files [2][2]string // by writer and mount
	var fds, written [2]int
	for mount := range files {
		files[mount] = files[0]
		if mount == 0 || !c.shared {
			if files[mount], err = b.share(fmt.Sprint("checkpoint", c, mount), touch); err != nil {
				return res, err
			}
		}
		if fds[mount], err = open(files[mount][mount], unix.O_WRONLY); err != nil {
			return res, err
		}
		defer closeInto(&err, fds[mount])
		if c.lazy {
			// A file system without lazy I/O is measured as it is.
			err := retry(func() error { return unix.IoctlSetInt(fds[mount], lazyIOIoctl, 0) })
			if err != nil && err != unix.ENOTTY && err != unix.EINVAL && err != unix.ENOSYS {
				return res, fmt.Errorf("lazy I/O: %w", err)
			}
		}
	}
	data, records := noise(checkpointRecord), b.bigMiB*largeBlock/checkpointRecord/2
	res, err = b.measure(2, func(w *worker) error {
		p := bytes.Clone(data)
		return errors.Join(w.repeat(records, func(i int) error {
			written[w.id]++
			return pwrite(fds[w.id], label(p, w.id, i), c.offset(w.id, i, records))
		}), fsync(fds[w.id]))
	})
	got := make([]byte, checkpointRecord)
	for mount, file := range files {
		err = errors.Join(err, withFile(file[1-mount], unix.O_RDONLY, func(fd int) error {
			for i := range written[mount] {
				if err := pread(fd, got, c.offset(mount, i, records)); err != nil && err != errShort {
					return err
				}
				if !bytes.Equal(got, label(data, mount, i)) {
					res.Violations++
				}
			}
			return nil
		}))
	}
	return res, err
}

// logWriter appends lines for 1.5 ms times -n. The other mount may poll the log once a second.
type logWriter struct{ stat, read bool }

func (l logWriter) run(b *bench) (res result, err error) {
	file, err := b.share(fmt.Sprint("log", l), touch)
	if err != nil {
		return res, err
	}
	var got bytes.Buffer
	stop, followed := make(chan struct{}), make(chan error, 1)
	go func() { followed <- l.follow(file[1], &got, stop) }()
	lines := 0
	err = withFile(file[0], unix.O_WRONLY|unix.O_APPEND, func(fd int) (err error) {
		res, err = b.measure(1, func(w *worker) (err error) {
			end := time.Now().Add(time.Duration(b.count) * 1500 * time.Microsecond)
			for err == nil && !w.capped && time.Now().Before(end) {
				err = w.do(func() error { lines++; return write(fd, record(0, lines)) })
			}
			return err
		})
		return err
	})
	close(stop)
	err = errors.Join(err, <-followed)
	res.Violations = badRecords(got.Bytes(), [2]int{lines})
	return res, err
}

// follow polls the log until stop is closed, and then reads the rest.
func (l logWriter) follow(path string, got *bytes.Buffer, stop <-chan struct{}) (err error) {
	readNew := func() error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		_, err = got.ReadFrom(io.NewSectionReader(f, int64(got.Len()), 1<<62))
		return errors.Join(err, f.Close())
	}
	for err == nil {
		select {
		case <-stop:
			return readNew()
		case <-time.After(time.Second):
		}
		if l.stat {
			err = lstat(path)
		}
		if l.read {
			err = errors.Join(err, readNew())
		}
	}
	return err
}
