package store

import "hash/crc32"

// sum is the checksum that is stored for a buffer. That of a bad one fails on the disk too.
func (b *buf) sum() uint32 {
	crc := crc32.Checksum(b.b[:], castagnoli)
	if b.bad {
		return ^crc
	}
	return crc
}
