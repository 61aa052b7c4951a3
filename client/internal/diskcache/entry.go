package diskcache

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/msgr"
)

// An entry is a sequence of segments. AES-GCM encrypts and checksums each by itself, so a small read
// needs only one. Another format gets another label, and with it other names.
const (
	formatLabel  = "capstan disk cache 1"
	segmentBytes = 32 << 10
	overhead     = 28 // nonce and tag
	sealedBytes  = segmentBytes + overhead
)

// entryKey finds and opens one entry.
type entryKey struct {
	name string
	aead cipher.AEAD
}

func newKey(secret []byte, obj *Object, start uint64) entryKey {
	id := []byte(formatLabel)
	for _, n := range [...]uint64{uint64(obj.Ino), obj.Version, obj.Index, start} {
		id = binary.BigEndian.AppendUint64(id, n)
	}
	mac := hmac.New(sha512.New, secret)
	mac.Write(id)
	sum := mac.Sum(nil)
	block, err := aes.NewCipher(sum[32:])
	must.Holdf(err == nil, "AES with a key of 32 bytes: %v", err)
	aead, err := cipher.NewGCMWithRandomNonce(block)
	must.Holdf(err == nil, "GCM on AES: %v", err)
	return entryKey{hex.EncodeToString(sum[:16]), aead}
}

// position is authenticated with each segment, so that none can take the place of another.
func position(segment uint64) []byte { return binary.BigEndian.AppendUint64(nil, segment) }

// seal returns the entry for data, padded with zeros to size, in a msgr.Buffer.
func (k entryKey) seal(data []byte, size int) []byte {
	if len(data) < size {
		data = slices.Concat(data, make([]byte, size-len(data)))
	}
	out := msgr.Buffer(size + (size/segmentBytes+1)*overhead)[:0]
	for segment := range slices.Chunk(data, segmentBytes) {
		out = k.aead.Seal(out, nil, segment, position(uint64(len(out)/sealedBytes)))
	}
	return out
}

// sealedSize returns that of the entry for n bytes of data.
func sealedSize(n uint64) int64 { return int64(n + (n+segmentBytes-1)/segmentBytes*overhead) }

// sealedRange returns the part of an entry that has n bytes of data at off.
func sealedRange(off uint64, n int) (from int64, length int) {
	first, last := off/segmentBytes, (off+uint64(n)-1)/segmentBytes
	return int64(first * sealedBytes), int((last + 1 - first) * sealedBytes)
}

// open fills to with the data at off, from its sealedRange.
func (k entryKey) open(to []byte, off uint64, sealed []byte) error {
	scratch := msgr.Buffer(segmentBytes)
	defer msgr.Recycle(scratch)
	for segment := range slices.Chunk(sealed, sealedBytes) {
		data, err := k.aead.Open(scratch[:0], nil, segment, position(off/segmentBytes))
		if err != nil {
			return fmt.Errorf("entry %s is damaged: %w", k.name, err)
		}
		n := copy(to, data[min(int(off%segmentBytes), len(data)):])
		to, off = to[n:], off+uint64(n)
	}
	if len(to) > 0 {
		return fmt.Errorf("entry %s is damaged: it ends early", k.name)
	}
	return nil
}
