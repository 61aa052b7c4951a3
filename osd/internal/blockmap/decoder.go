package blockmap

import (
	"bytes"
	"sync/atomic"
)

// Decoder remembers the last record that it has decoded, because one write consults the map of its
// object several times. It is safe for concurrent use.
type Decoder struct{ last atomic.Pointer[decoded] }

type decoded struct {
	record []byte
	m      Map
}

// Decode is like the function. The caller may set the map's fields, but not change what they point to.
func (d *Decoder) Decode(record []byte) (*Map, error) {
	last := d.last.Load()
	if last == nil || !bytes.Equal(last.record, record) {
		record = bytes.Clone(record)
		m, err := Decode(record)
		if err != nil {
			return nil, err
		}
		last = &decoded{record, *m}
		d.last.Store(last)
	}
	m := last.m
	return &m, nil
}
