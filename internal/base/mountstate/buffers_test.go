package mountstate

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/unix"
)

func keepingState(t *testing.T) *State {
	t.Helper()
	s := newState(t)
	s.Messages.Keep(true)
	return s
}

// In the model, a zero stands for a byte that is not buffered.
func TestSuccessorFindsExactlyTheBufferedBytes(t *testing.T) {
	const size = 5 * blockBytes
	rng := rand.New(rand.NewPCG(1, 0))
	s := keepingState(t)
	f, model := s.OpenBuffer(7), make([]byte, size)
	for step := range 300 {
		off := rng.Uint64N(size)
		end := min(off+1+rng.Uint64N(1<<rng.IntN(15)), size)
		switch rng.IntN(7) {
		case 0:
			f.Truncate(off)
			clear(model[off:])
		case 1, 2, 3:
			f.Forget(off, end)
			clear(model[off:end])
		default:
			copy(model[off:], bytes.Repeat([]byte{byte(1 + step%255)}, int(end-off)))
			f.Put(off, model[off:end])
		}
		found := make([]byte, size)
		for off, data := range successorOf(t, s).Buffers.Inherited()[7].Extents() {
			copy(found[off:], data)
			if bytes.Contains(data, []byte{0}) {
				t.Fatalf("step %d: the extent at %d has bytes that nobody wrote", step, off)
			}
		}
		if !bytes.Equal(found, model) {
			t.Fatalf("step %d: the successor finds other bytes than are buffered", step)
		}
	}
	f.Forget(0, size)
	if !f.Empty() || s.BufferedBytes() != 0 {
		t.Errorf("%d bytes are left", s.BufferedBytes())
	}
}

func TestTrimFreesTheBlocksOnlyOfAnIdleMount(t *testing.T) {
	const size = 4 << 20
	s := keepingState(t)
	trimmed := func() bool {
		var st unix.Stat_t
		if err := errors.Join(s.Buffers.Trim(), s.Buffers.Trim(), s.Buffers.Trim(), unix.Fstat(s.FD(), &st)); err != nil {
			t.Fatal(err)
		}
		return st.Blocks*512 < size/4
	}
	f := s.OpenBuffer(7)
	f.Put(0, make([]byte, size))
	if trimmed() {
		t.Error("buffered data was freed")
	}
	f.Close()
	if !trimmed() {
		t.Error("an idle mount keeps the memory")
	}
}

// A buffer without data would never land, and a revoke would wait for it for ever.
func TestSuccessorIgnoresABlockWithoutBytes(t *testing.T) {
	s := keepingState(t)
	s.OpenBuffer(7).block(0)
	if !successorOf(t, s).Buffers.Inherited()[7].Empty() {
		t.Error("the successor has a buffer")
	}
}
