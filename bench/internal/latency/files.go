package latency

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const (
	mib              = 1 << 20
	datasetClasses   = 20
	datasetFileBytes = 110_000
)

// input is what the rows work with. It is the same in every run.
type input struct {
	dir       string // local; holds tree, tree.tar and capstan
	files     int    // in the tree
	shuffled  []int  // the order in which the dataset is read
	streamMiB int
	noise     []byte // 1 MiB
}

// newInput makes a source tree with 10 files in a directory, most of them of 1 to 30 KB.
func newInput(dir string, files, streamMiB int) *input {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	in := &input{dir, files, random.Perm(max(1, files/2)), streamMiB, make([]byte, mib)}
	rig.Get(source.Read(in.noise))
	for i := range files {
		parent := fmt.Sprintf("%s/tree/d%d/e%d", dir, i/100, i/10)
		mkdirAll(parent)
		put(fmt.Sprint(parent, "/f", i), in.noise[:min(mib, int(math.Exp(8.7+random.NormFloat64())))])
	}
	rig.Run("tar", "-C", dir, "-cf", dir+"/tree.tar", "tree")
	return in
}

func datasetFile(dir string, i int) string { return fmt.Sprint(dir, "/c", i%datasetClasses, "/s", i) }

func mkdirAll(dir string) { rig.Must(os.MkdirAll(dir, 0o755)) }

// open avoids os.OpenFile, whose attempt to poll the file is a FUSE request that C programs do not make.
func open(path string, flags int) *os.File {
	for {
		fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
		if err == nil {
			return os.NewFile(uintptr(fd), path)
		} else if err != unix.EINTR {
			rig.Failf("open %s: %w", path, err)
		}
	}
}

func create(path string) *os.File { return open(path, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL) }

func put(path string, data []byte) {
	f := create(path)
	if len(data) > 0 {
		rig.Get(f.Write(data))
	}
	rig.Must(f.Close())
}

// get reads a file of a known size to its end, and returns the times of the calls that gave data.
func get(path string, buffer []byte, size int) (calls []time.Duration) {
	f, total := open(path, unix.O_RDONLY), 0
	for {
		began := time.Now()
		n, err := f.Read(buffer)
		if err == io.EOF {
			break
		}
		rig.Must(err)
		total, calls = total+n, append(calls, time.Since(began))
	}
	if total != size {
		rig.Failf("%s: read %d bytes of %d", path, total, size)
	}
	rig.Must(f.Close())
	return calls
}
