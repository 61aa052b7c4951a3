package faults

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/mixed"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

const (
	restingCount = 24 // so that each file rests between its changes
	restingBytes = 768 << 10
)

// restingFiles checks files of text, random bytes and holes, which the OSDs encode or compress between the
// overwrites. A step holds the file's lock, so the other client compares it with the model.
type restingFiles struct {
	files [restingCount]restingFile
}

type restingFile struct {
	mu         sync.Mutex
	generation int    // in its name
	data       []byte // nil: it has to be created
	verified   int
}

func (r *restingFiles) path(i int) string {
	return fmt.Sprintf("resting%d.%d", i, r.files[i].generation)
}

// writer changes the files in turn. After an error, it leaves the file behind and begins another,
// since the mount may still write to the first.
func (r *restingFiles) writer(c *client) step {
	n := 0
	return func(rng *rand.Rand) error {
		n++
		f := &r.files[n%restingCount]
		f.mu.Lock()
		defer f.mu.Unlock()
		off, length := rng.Int64N(restingBytes), 1+rng.Int64N(restingBytes>>(1+rng.IntN(8)))
		if f.data == nil {
			off, length = rng.Int64N(restingBytes/4), restingBytes/2
		}
		data := mixed.Kind(rng.IntN(int(mixed.Kinds))).Bytes(byte(rng.Uint32()), off, length)
		path := r.path(n % restingCount)
		err := c.with(path, creating, func(file file) error { return file.writeSynced(off, data) })
		if err == nil && f.data == nil {
			err = c.syncDir(".")
		}
		if err != nil {
			f.generation, f.data = f.generation+1, nil
			return err
		}
		f.data = append(f.data, make([]byte, max(0, off+length-int64(len(f.data))))...)
		copy(f.data[off:], data)
		return nil
	}
}

func (r *restingFiles) reader(c *client) step {
	return func(rng *rand.Rand) error { return r.verify(c, rng.IntN(restingCount)) }
}

// verify reads past the kernel's cache.
func (r *restingFiles) verify(c *client, i int) error {
	f := &r.files[i]
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.data == nil {
		return nil
	}
	var got []byte
	err := c.with(r.path(i), unix.O_RDONLY|unix.O_DIRECT, func(file file) (err error) {
		got, err = file.readAt(0, len(f.data)+1)
		return err
	})
	if errors.Is(err, unix.ENOENT) || err == nil && !bytes.Equal(got, f.data) {
		return violated("%s differs from what was written: %d of %d bytes (%v)", r.path(i), len(got), len(f.data), err)
	}
	if err == nil {
		f.verified++
	}
	return err
}

// addRestingFiles returns the function that verifies all of them, after finish.
func (k *checkers) addRestingFiles(pool site.Pool) (verifyAll func()) {
	r, clients := new(restingFiles), k.cluster.clients
	k.add("writer of resting files", clients[0], r.writer(clients[0]))
	k.add("reader of resting files", clients[1], r.reader(clients[1]))
	return func() {
		verified := 0
		for i := range r.files {
			must(k.t, r.verify(clients[1], i))
			verified += r.files[i].verified
		}
		k.t.Logf("verified %d reads of resting files", verified)
		state := "encoded"
		if pool.Compresses {
			state = "compressed"
		}
		k.cluster.Admin.Must("capstan df | grep -E ' [1-9][0-9.]* [KM]iB " + state + "'")
	}
}
