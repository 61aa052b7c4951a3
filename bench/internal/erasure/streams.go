package erasure

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// The files' names begin with these.
const (
	oldFiles = "/old"
	newFiles = "/new"
	hotFiles = "/hot"
)

func randomBytes(n int) []byte {
	p := make([]byte, n)
	rig.Get(rand.Read(p))
	return p
}

// piece is one MiB of a file. Pieces differ, so that a read notices shards in the wrong order.
func (b *bench) piece(file, index int) []byte { return b.content[(file*b.streamMiB+index)%mib:][:mib] }

func inParallel(n int, f func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { f(i) })
	}
	all.Wait()
}

func (b *bench) writeFiles(prefix string, count, sizeMiB int) {
	inParallel(count, func(file int) {
		f := rig.Get(os.Create(fmt.Sprint(prefix, file)))
		for i := range sizeMiB {
			rig.Get(f.Write(b.piece(file, i)))
		}
		rig.Must(errors.Join(f.Sync(), f.Close()))
	})
	b.storedBytes += int64(count*sizeMiB) * mib
}

func (b *bench) readFiles(dir string) {
	inParallel(b.streams, func(file int) {
		f, got := rig.Get(os.Open(fmt.Sprint(dir+oldFiles, file))), make([]byte, mib)
		for i := range b.streamMiB {
			rig.Get(io.ReadFull(f, got))
			if !bytes.Equal(got, b.piece(file, i)) {
				rig.Failf("%s has wrong bytes in MiB %d", f.Name(), i)
			}
		}
		rig.Must(f.Close())
	})
}

func (b *bench) write() {
	b.stream("sequential write", func(dir string) { b.writeFiles(dir+newFiles, b.streams, b.streamMiB) })
	b.sys.settle()
}

func (b *bench) read(row string) { b.stream(row, b.readFiles) }

// stream also reports what the disks did, which shows whether they set the rate.
func (b *bench) stream(row string, transfer func(dir string)) {
	b.cold(func(dir string) {
		from := b.now()
		transfer(dir)
		to, size := b.now(), float64(b.streams*b.streamMiB)*mib
		b.report(row+", MB/s", fmt.Sprintf("%.0f (%.2f×, %.0f %% busy)", size/1e6/to.at.Sub(from.at).Seconds(),
			float64(to.Bytes-from.Bytes)/size, b.busyPercent(from, to)))
	})
}
