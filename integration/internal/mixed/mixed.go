// Package mixed makes file contents that compress to different degrees. A byte depends only on the
// kind, a fill byte and its offset in the file, so a checker can describe long ranges briefly.
package mixed

import (
	"bytes"
	"math/rand/v2"
	"sync"
)

// Kind is a sort of content.
type Kind uint8

// The kinds.
const (
	Constant Kind = iota // the fill byte alone
	Text                 // words, with some stretches of random bytes
	Random
	Kinds
)

// period is prime, so that equal bytes never lie a whole number of blocks or objects apart.
const period = 1<<20 + 7

var patterns = sync.OnceValue(func() (p [Kinds][]byte) {
	source := rand.NewChaCha8([32]byte{})
	rng := rand.New(source)
	p[Constant], p[Random] = make([]byte, period), make([]byte, period)
	_, _ = source.Read(p[Random]) // it never fails
	words := []string{"the ", "shard ", "of ", "an ", "object ", "rests ", "on ", "disk ", "until ", "read.\n", "4096 ", "frames, "}
	for len(p[Text]) < period {
		for end := len(p[Text]) + rng.IntN(200<<10); len(p[Text]) < end; {
			p[Text] = append(p[Text], words[rng.IntN(len(words))]...)
		}
		noise := make([]byte, rng.IntN(1<<rng.IntN(18)))
		_, _ = source.Read(noise)
		p[Text] = append(p[Text], noise...)
	}
	return p
})

// Bytes returns n bytes from an offset of a file on.
func (k Kind) Bytes(fill byte, off, n int64) []byte {
	if k == Constant {
		return bytes.Repeat([]byte{fill}, int(n))
	}
	b, pattern := make([]byte, n), patterns()[k]
	for i := range b {
		b[i] = pattern[(off+int64(i))%period] ^ fill
	}
	return b
}

// Match reports whether Bytes returns b for this offset, and with which fill. B must not be empty.
func (k Kind) Match(b []byte, off int64) (fill byte, ok bool) {
	pattern := patterns()[k]
	fill = b[0] ^ pattern[off%period]
	for i := range b {
		if b[i] != pattern[(off+int64(i))%period]^fill {
			return 0, false
		}
	}
	return fill, true
}
