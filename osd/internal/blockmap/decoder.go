package blockmap

import "bytes"

// Decoder remembers the last record that it has decoded, because one operation consults the map of its
// object several times.
type Decoder struct {
	record []byte
	m      *Map
}

// Decode is like the function, but may return the same map again. Nobody may change that, or the record.
func (d *Decoder) Decode(record []byte) (*Map, error) {
	if d.m == nil || !bytes.Equal(d.record, record) {
		m, err := Decode(record)
		if err != nil {
			return nil, err
		}
		d.record, d.m = record, m
	}
	return d.m, nil
}
