package fsbench

import (
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const recordSize = 64

func record(mount, n int) []byte { return fmt.Appendf(nil, "%d %*d\n", mount, recordSize-3, n) }

// appendFromBoth appends numbered records through both mounts: in turns with one thread, or
// concurrently with two. A lost, torn or repeated record is a violation.
func (b *bench) appendFromBoth(threads int) (result, error) {
	file, err := b.share(fmt.Sprint("append", threads), touch)
	if err != nil {
		return result{}, err
	}
	res, written, err := b.appendRecords(file, threads)
	if err != nil {
		return res, err
	}
	for _, path := range file {
		data, err := os.ReadFile(path)
		if err == nil && badRecords(data, written) > 0 {
			time.Sleep(1500 * time.Millisecond) // a cached size is no lost record: let it expire
			data, err = os.ReadFile(path)
		}
		if err != nil {
			return res, err
		}
		res.Violations = max(res.Violations, badRecords(data, written))
	}
	return res, nil
}

func (b *bench) appendRecords(file [2]string, threads int) (res result, written [2]int, err error) {
	var fds [2]int
	for i, path := range file {
		if fds[i], err = open(path, unix.O_WRONLY|unix.O_APPEND); err != nil {
			return res, written, err
		}
		defer closeInto(&err, fds[i])
	}
	res, err = b.measure(threads, func(w *worker) error {
		return w.repeat(2*b.rounds()/threads, func(i int) error {
			mount := w.id
			if threads == 1 {
				mount = i % 2
			}
			written[mount]++
			return write(fds[mount], record(mount, written[mount]))
		})
	})
	return res, written, err
}

func badRecords(data []byte, written [2]int) (bad int) {
	missing := map[string]bool{}
	for mount, count := range written {
		for n := 1; n <= count; n++ {
			missing[string(record(mount, n))] = true
		}
	}
	for r := range slices.Chunk(data, recordSize) {
		if !missing[string(r)] {
			bad++
		}
		delete(missing, string(r))
	}
	return bad + len(missing)
}
