// Package seeds is the one source of randomness for tests. The seeds are the same in every run,
// unless CAPSTAN_SEED gives another start.
//
// A name or a nonce that only has to be unique needs no seed, and may come from crypto/rand.
package seeds

import (
	"hash/crc32"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
)

// Env is the environment variable that holds the first seed.
const Env = "CAPSTAN_SEED"

// reported holds the names of the failed tests that have printed their seed.
var reported sync.Map

// First returns the first seed, which is never 0. A test that needs more counts up from it.
// If the test fails, its log says how to get the same seeds again.
func First(t testing.TB) uint64 {
	t.Helper()
	first := uint64(1)
	if text := os.Getenv(Env); text != "" {
		var err error
		if first, err = strconv.ParseUint(text, 10, 63); err != nil || first == 0 {
			t.Fatalf("%s=%q: want a positive number", Env, text)
		}
	}
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		if _, again := reported.LoadOrStore(t.Name(), true); !again {
			t.Logf("to repeat, run %s with %s=%d", t.Name(), Env, first)
		}
	})
	return first
}

// Rand returns a generator that depends only on the first seed and the test's name, so every call
// begins the same sequence. Several goroutines may share it.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	stream := uint64(crc32.ChecksumIEEE([]byte(t.Name())))
	return rand.New(&lockedSource{source: rand.NewPCG(First(t), stream)})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
