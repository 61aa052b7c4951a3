package wire

import (
	"fmt"
	"reflect"
	"unsafe"
)

// A struct grows without a new version by fields at its end that carry the tag `wire:"optional"`.
// Trailing optional fields that are zero are left out of the encoding, and absent ones decode as
// zero. Zero must therefore mean what the struct meant without the field.

// FeatureOptionalFields in a Hello says that the sender decodes optional fields. A peer without
// it is sent the encoding of AppendRequired.
const FeatureOptionalFields uint64 = 1 << 32

// AppendRequired is Append without any optional field, at any depth.
func AppendRequired(dst []byte, m Message) ([]byte, error) {
	return appendFields(dst, m, requiredFields), nil
}

// fieldSet selects the fields of each struct that are encoded.
type fieldSet uint8

const (
	usedFields     fieldSet = iota // up to the last optional field that is not zero
	requiredFields                 // no optional field
	allFields                      // as the msgpack library encodes the struct
)

// countRequired accounts for field f, which was just added to the struct's shape.
func (s *shape) countRequired(f reflect.StructField) {
	if f.Tag.Get("wire") == "optional" {
		return
	}
	if s.required++; s.required != len(s.fields) {
		panic(fmt.Sprintf("wire: %v: required field %s follows an optional one", s.typ, f.Name))
	}
}

// encodedFields returns how many fields of the struct at p belong to set.
func (s *shape) encodedFields(p unsafe.Pointer, set fieldSet) int {
	if set == requiredFields {
		return s.required
	}
	n := len(s.fields)
	for set == usedFields && n > s.required && s.field(p, n-1).IsZero() {
		n--
	}
	return n
}

func (s *shape) field(p unsafe.Pointer, i int) reflect.Value {
	return reflect.NewAt(s.fields[i].typ, unsafe.Add(p, s.offsets[i])).Elem()
}
