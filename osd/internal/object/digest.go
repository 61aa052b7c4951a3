package object

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/capstan-fs/capstan/wire"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Digest reads an object and sums its content. Blocks of zeros count as holes, so that replicas
// agree however they came by the object. An error means that the copy is damaged.
func (c *Collection) Digest(name string, size uint64) (uint64, error) {
	const block = BlockBytes
	st, id := c.store, c.pg
	var sum uint32
	var at [8]byte
	buf := make([]byte, min(size, readBytes))
	for _, e := range st.Extents(id, name) {
		for off := e.Off; off < e.Off+e.Len; {
			n, err := st.Read(id, name, off, buf[:min(uint64(len(buf)), e.Off+e.Len-off)])
			if err != nil {
				return 0, err
			}
			if n == 0 {
				break
			}
			for b := 0; b < n; {
				end := min(n, b+int(block-(off+uint64(b))%block))
				if !zero(buf[b:end]) {
					binary.LittleEndian.PutUint64(at[:], (off+uint64(b))/block)
					sum = crc32.Update(sum, castagnoli, at[:])
					sum = crc32.Update(sum, castagnoli, buf[b:end])
				}
				b = end
			}
			off += uint64(n)
		}
	}
	meta := crc32.Update(0, castagnoli, binary.LittleEndian.AppendUint64(nil, size))
	pair := func(kv wire.KV) {
		meta = crc32.Update(meta, castagnoli, binary.LittleEndian.AppendUint32([]byte(kv.Key), uint32(len(kv.Val))))
		meta = crc32.Update(meta, castagnoli, kv.Val)
	}
	for _, kv := range st.Xattrs(id, name) {
		pair(kv)
	}
	for after, more := "", true; more; {
		kvs, m, err := c.scanOmap(name, after)
		if err != nil {
			return 0, err
		}
		for _, kv := range kvs {
			pair(kv)
			after = kv.Key
		}
		more = m && len(kvs) > 0
	}
	return uint64(sum)<<32 | uint64(meta), nil
}

func zero(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}
