// Package erasure is the Reed-Solomon code of erasure-coded pools (docs/internals/erasure.md).
//
// The data is cut into K contiguous shards of equal length, padded with zeros, and M parity shards
// follow. Any K of them give all others. The matrix is a stored format: a Vandermonde matrix over
// GF(2^8), made systematic. Golden vectors pin it.
package erasure

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/klauspost/reedsolomon"
)

// BlockBytes divides the length of every shard, so that no block spans two shards.
const BlockBytes = 4096

// stripeBytes of each shard are encoded and checked together, while they are in the CPU's cache.
const stripeBytes = 128 << 10

// Code has K data shards and M parity shards.
type Code struct{ K, M int }

// ShardBytes is the length of each shard of size bytes of data.
func (c Code) ShardBytes(size uint64) uint64 {
	row := uint64(c.K) * BlockBytes
	return (size + row - 1) / row * BlockBytes
}

func (c Code) encoder() (reedsolomon.Encoder, error) {
	enc, err := reedsolomon.New(c.K, c.M, reedsolomon.WithMaxGoroutines(1), reedsolomon.WithInversionCache(false))
	if err != nil {
		return nil, fmt.Errorf("erasure: code %d+%d: %w", c.K, c.M, err)
	}
	return enc, nil
}

// Encode returns all K+M shards. The first K are parts of data, whose length must be K times
// ShardBytes. It decodes the parity once, because the caller is about to free the original. Buffer
// supplies the memory, which need not be zeroed.
func (c Code) Encode(data []byte, buffer func(n int) []byte) ([][]byte, error) {
	enc, err := c.encoder()
	if err != nil {
		return nil, err
	}
	if len(data) == 0 || len(data)%(c.K*BlockBytes) != 0 {
		return nil, fmt.Errorf("erasure: %d bytes are not %d shards of whole blocks", len(data), c.K)
	}
	shardBytes := len(data) / c.K
	shards := slices.Collect(slices.Chunk(data, shardBytes))
	var scratch [][]byte
	for range c.M {
		shards, scratch = append(shards, buffer(shardBytes)), append(scratch, buffer(min(shardBytes, stripeBytes)))
	}
	stripe := make([][]byte, len(shards))
	for off := 0; off < shardBytes; off += stripeBytes {
		for i, shard := range shards {
			stripe[i] = shard[off:min(off+stripeBytes, shardBytes)]
		}
		if err := encodeStripe(enc, stripe, scratch); err != nil {
			return nil, err
		}
	}
	return shards, nil
}

// encodeStripe fills in the parity, and checks it by decoding the first shards into scratch.
func encodeStripe(enc reedsolomon.Encoder, stripe, scratch [][]byte) error {
	if err := enc.Encode(stripe); err != nil {
		return fmt.Errorf("erasure: encode: %w", err)
	}
	trial := slices.Clone(stripe)
	for i, b := range scratch {
		trial[i] = b[:0] // missing, and with room for the result
	}
	if err := enc.Reconstruct(trial); err != nil {
		return fmt.Errorf("erasure: check the parity: %w", err)
	}
	if m := len(scratch); !slices.EqualFunc(trial[:m], stripe[:m], bytes.Equal) {
		return errors.New("erasure: the parity does not decode to the data")
	}
	return nil
}

// Rebuild fills in the wanted shards that are nil, from at least K others. The slices may also be
// the same range of each shard.
func (c Code) Rebuild(shards [][]byte, wanted []int) error {
	enc, err := c.encoder()
	if err != nil {
		return err
	}
	if slices.Max(wanted) >= c.K {
		err = enc.Reconstruct(shards)
	} else {
		required := make([]bool, c.K+c.M)
		for _, i := range wanted {
			required[i] = true
		}
		err = enc.ReconstructSome(shards, required)
	}
	if err != nil {
		return fmt.Errorf("erasure: decode: %w", err)
	}
	return nil
}
