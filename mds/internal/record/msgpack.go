package record

import (
	"encoding/binary"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Records are decoded by reflection. Those of every update are encoded by hand, because reflection
// would cost more than the rest of a create.

func putArray(b []byte, n int) []byte {
	switch {
	case n < 16:
		return append(b, 0x90|byte(n))
	case n < 1<<16:
		return append(b, 0xdc, byte(n>>8), byte(n))
	}
	return binary.BigEndian.AppendUint32(append(b, 0xdd), uint32(n))
}

func putUint(b []byte, v uint64) []byte {
	switch {
	case v < 128:
		return append(b, byte(v))
	case v < 1<<8:
		return append(b, 0xcc, byte(v))
	case v < 1<<16:
		return append(b, 0xcd, byte(v>>8), byte(v))
	case v < 1<<32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(v))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xcf), v)
}

func putInt(b []byte, v int64) []byte {
	if v >= 0 {
		return putUint(b, uint64(v))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xd3), uint64(v))
}

func putBool(b []byte, v bool) []byte {
	if v {
		return append(b, 0xc3)
	}
	return append(b, 0xc2)
}

func putString(b []byte, s string) []byte {
	switch n := len(s); {
	case n < 32:
		b = append(b, 0xa0|byte(n))
	case n < 1<<8:
		b = append(b, 0xd9, byte(n))
	case n < 1<<16:
		b = append(b, 0xda, byte(n>>8), byte(n))
	default:
		b = binary.BigEndian.AppendUint32(append(b, 0xdb), uint32(n))
	}
	return append(b, s...)
}

func putBytes(b, v []byte) []byte {
	if v == nil {
		return append(b, 0xc0)
	}
	switch n := len(v); {
	case n < 1<<8:
		b = append(b, 0xc4, byte(n))
	case n < 1<<16:
		b = append(b, 0xc5, byte(n>>8), byte(n))
	default:
		b = binary.BigEndian.AppendUint32(append(b, 0xc6), uint32(n))
	}
	return append(b, v...)
}

func putTime(b []byte, t wire.Time) []byte {
	return putUint(putInt(putArray(b, 2), t.Sec), uint64(t.Nsec))
}

func putKVs(b []byte, kvs []wire.KV) []byte {
	b = putArray(b, len(kvs))
	for i := range kvs {
		b = putBytes(putString(putArray(b, 2), kvs[i].Key), kvs[i].Val)
	}
	return b
}

// putNested wraps the output of put as a bin. Its length has the four-byte form, to avoid a copy.
func putNested(b []byte, put func([]byte) []byte) []byte {
	at := len(b)
	b = put(append(b, 0xc6, 0, 0, 0, 0))
	binary.BigEndian.PutUint32(b[at+1:], uint32(len(b)-at-5))
	return b
}

func putUints[T ~uint64](b []byte, list []T) []byte {
	b = putArray(b, len(list))
	for _, v := range list {
		b = putUint(b, uint64(v))
	}
	return b
}

func putList[T any](b []byte, list []T, put func(*T, []byte) []byte) []byte {
	b = putArray(b, len(list))
	for i := range list {
		b = put(&list[i], b)
	}
	return b
}

// putRecord encodes a rare record by reflection, without its version byte.
func putRecord(b []byte, rec any) []byte {
	out, _ := wire.Append(b, rec) // it never fails
	return slices.Delete(out, len(b), len(b)+1)
}

// orEmpty makes putRecord store a nil list as an empty one.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
