package scale

import (
	"bytes"
	"errors"

	"golang.org/x/sys/unix"
)

// extents grows the number of separate pieces of data in a file, many to an object.
func extents(b *bench, n int) { sparseFile(b, n, 16<<10) }

// objects grows the number of a file's objects, with one piece of data in each.
func objects(b *bench, n int) { sparseFile(b, n, 4<<20) }

// sparseFile works on n pieces of data that lie stride bytes apart.
func sparseFile(b *bench, n int, stride int64) {
	own, other, order := b.mount()+"/f", b.mount()+"/f", shuffled(n)
	offset := func(i int) int64 { return int64(order[i]) * stride }
	piece := func(i int) []byte { return bytes.Repeat([]byte{byte(1 + i%255)}, 512) }
	some := min(n/2, calls())

	writer, err := open(own, unix.O_CREAT|unix.O_WRONLY)
	must(b.t, err)
	b.measure("write", n, func(i int) error { return writeAt(writer, piece(i), offset(i)) })
	b.measure("overwrite and fsync", some/5, func(i int) error {
		return errors.Join(writeAt(writer, piece(i), offset(i)), unix.Fsync(writer))
	})
	must(b.t, unix.Close(writer))

	reader, err := open(other, unix.O_RDONLY)
	must(b.t, err)
	b.measure("read, other client", some, func(i int) error {
		got := make([]byte, 512)
		_, err := unix.Pread(reader, got, offset(i))
		return errors.Join(err, expect("data is intact", bytes.Equal(got, piece(i)), true))
	})
	b.measure("seek to data", some, func(i int) error {
		got, err := unix.Seek(reader, offset(i), unix.SEEK_DATA)
		return errors.Join(err, expect("offset", got, offset(i)))
	})
	must(b.t, unix.Close(reader))

	writer, err = open(own, unix.O_WRONLY)
	must(b.t, err)
	punch := func(i int) error {
		const mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
		return errors.Join(unix.Fallocate(writer, mode, offset(i), 4096), stat(own))
	}
	must(b.t, punch(n-1)) // the first stat asks every PG
	b.measure("punch a hole and stat", some/5, punch)
	must(b.t, unix.Close(writer))
	b.measureBulk("truncate, per piece", n/2, func() error { return unix.Truncate(own, int64(n/2)*stride) })
	b.measureBulk("unlink, per piece", n/2, func() error { return unix.Unlink(own) })
}
