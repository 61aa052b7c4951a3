package client_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/client/fakerank"
	"github.com/capstan-fs/capstan/wire"
)

// modelFile is an open file and what it must contain.
type modelFile struct {
	t     *testing.T
	c     *client.Client
	f     *client.File
	store *fakerank.Store
	want  []byte
	noise *rand.ChaCha8
}

func newModelFile(t *testing.T, size int, dirtyMax int64) *modelFile {
	rank := fakerank.New()
	m := &modelFile{t: t, store: rank.Store, want: make([]byte, size), noise: rand.NewChaCha8([32]byte{})}
	var err error
	m.c, err = client.New(t.Context(), client.Config{Cluster: rank, DirtyMax: dirtyMax})
	m.must(err)
	_, m.f, err = m.c.Create(&client.Caller{}, wire.RootIno, "f", 0o644, 0, syscall.O_RDWR)
	m.must(err)
	t.Cleanup(func() {
		m.c.Release(m.f)
		m.must(m.c.Close(context.Background()))
	})
	m.write(0, size)
	m.must(m.c.Fsync(&client.Caller{}, m.f))
	return m
}

func (m *modelFile) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *modelFile) write(off, n int) {
	_, err := m.noise.Read(m.want[off : off+n])
	m.must(err)
	_, err = m.c.Write(&client.Caller{}, m.f, m.want[off:off+n], uint64(off), client.WriteFlags{})
	m.must(err)
}

// scan checks [off, end) in reads of n bytes.
func (m *modelFile) scan(k client.Caller, off, end, n int) {
	m.t.Helper()
	for buf := make([]byte, n); off < end; off += n {
		got, err := m.c.ReadInto(&k, m.f, buf, uint64(off))
		m.must(err)
		if !bytes.Equal(buf[:got], m.want[off:min(off+n, len(m.want))]) {
			m.t.Fatalf("%d bytes at %d differ", n, off)
		}
	}
}

func TestReadCacheSavesObjectReads(t *testing.T) {
	const size = 6 << 20
	m := newModelFile(t, size, 64<<20)
	scan := func(what string, k client.Caller, least, most int) {
		before := m.store.Ops
		m.scan(k, 0, size, 4096)
		if m.store.Ops-before < least || m.store.Ops-before > most {
			t.Errorf("%s: %d object reads, want %d to %d", what, m.store.Ops-before, least, most)
		}
	}
	scan("first scan", client.Caller{}, 6, 20)
	scan("second scan", client.Caller{}, 1, 1) // the first read was not kept
	m.write(3<<20, 10)
	m.must(m.c.Fsync(&client.Caller{}, m.f))
	scan("after a write", client.Caller{}, 1, 12) // the window grows again within one chunk
	scan("O_DIRECT", client.Caller{Uncached: true}, size/4096, size/4096)
}

func TestReadCacheFollowsOwnChanges(t *testing.T) {
	const size, most = 1 << 20, 50000
	for _, dirtyMax := range []int64{0, 256 << 10, 64 << 20} {
		m, rng, k := newModelFile(t, size, dirtyMax), rand.New(rand.NewPCG(1, 2)), &client.Caller{}
		for range 600 {
			switch off, n := rng.IntN(size-most), 1+rng.IntN(most); rng.IntN(20) {
			case 0:
				m.must(m.c.Fallocate(k, m.f, uint64(off), uint64(n), client.FallocZero))
				clear(m.want[off : off+n])
			case 1:
				for _, to := range []uint64{uint64(size - n), size} {
					_, err := m.c.Setattr(k, m.f.Ino(), client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: to}})
					m.must(err)
				}
				clear(m.want[size-n:])
			case 2, 3:
				m.must(m.c.Fsync(k, m.f))
			case 4, 5, 6, 7:
				m.write(off, n)
			default:
				m.scan(*k, off, min(off+5*n, size), n)
			}
		}
	}
}
