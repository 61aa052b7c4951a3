package wire

import "encoding/binary"

// AppendAround is AppendFor without the contents of one field of bytes, which belong between the
// two results. The field must be a required field of m. Nobody else may use m during the call.
func AppendAround(dst []byte, m Message, field *[]byte, level Level) (before, after []byte) {
	contents := *field
	defer func() { *field = contents }()
	*field = nil
	withNil := AppendFor(nil, m, level)
	*field = []byte{}
	withEmpty := AppendFor(nil, m, level)
	at := 0 // the two encodings first differ at the field
	for withNil[at] == withEmpty[at] {
		at++
	}
	before = append(append(dst, withNil[:at]...), 0xc6)
	return binary.BigEndian.AppendUint32(before, uint32(len(contents))), withNil[at+1:]
}
