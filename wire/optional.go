package wire

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unsafe"
)

// A struct grows without a new version by optional fields at its end. Their tag names the level
// that added them: `wire:"optional"` for level 2, `wire:"optional,3"` for level 3, and so on.
// Trailing optional fields that are zero are left out of the encoding, and absent ones decode as
// zero. Zero must therefore mean what the struct meant without the field.

// AppendFor is Append without the fields above level, at any depth.
func AppendFor(dst []byte, m Message, level Level) []byte {
	return appendFields(dst, m, fieldSet(level))
}

// LevelOfFields returns the lowest level that can decode what Append makes of record.
func LevelOfFields(record any) Level {
	size, level := len(appendFields(nil, record, usedFields)), Level1
	for len(appendFields(nil, record, fieldSet(level))) < size {
		level++
	}
	return level
}

// fieldSet selects the fields of each struct that are encoded: those up to a Level, or one of the
// sets below.
type fieldSet Level

const (
	usedFields fieldSet = math.MaxUint8 - 1 // up to the last optional field that is not zero
	allFields  fieldSet = math.MaxUint8     // as the msgpack library encodes the struct
)

// fieldLevel parses the tag of f.
func fieldLevel(f reflect.StructField) Level {
	tag := f.Tag.Get("wire")
	switch tag {
	case "":
		return Level1
	case "optional":
		return Level2
	}
	number, ok := strings.CutPrefix(tag, "optional,")
	n, err := strconv.ParseUint(number, 10, 5)
	if !ok || err != nil || Level(n) < Level2 {
		panic(fmt.Sprintf("wire: field %s has the invalid tag %q", f.Name, tag))
	}
	return Level(n)
}

// encodedOrder lists the encoded fields of struct t, with their offsets in t. The optional fields
// of an embedded struct move behind all fields of a lower level, so that it can grow too.
func encodedOrder(t reflect.Type) (fields []reflect.StructField) {
	last := Level1
	for f := range t.Fields() {
		switch {
		case f.Name == "_msgpack" || f.Tag.Get("msgpack") == "-":
		case f.Anonymous && f.Type.Kind() == reflect.Struct:
			for _, inner := range encodedOrder(f.Type) {
				inner.Offset += f.Offset
				fields = append(fields, inner)
			}
		case f.IsExported():
			if fieldLevel(f) < last {
				panic(fmt.Sprintf("wire: %v: field %s follows one of a higher level", t, f.Name))
			}
			fields, last = append(fields, f), fieldLevel(f)
		}
	}
	slices.SortStableFunc(fields, func(a, b reflect.StructField) int { return cmp.Compare(fieldLevel(a), fieldLevel(b)) })
	return fields
}

// addLevel accounts for field f, which was just added to the struct's shape.
func (s *shape) addLevel(f reflect.StructField) {
	level := fieldLevel(f)
	s.levels = append(s.levels, level)
	if level == Level1 {
		s.required++
	}
}

// encodedFields returns how many fields of the struct at p belong to set.
func (s *shape) encodedFields(p unsafe.Pointer, set fieldSet) int {
	n := len(s.fields)
	for n > s.required && set != allFields && (s.levels[n-1] > Level(set) || s.isZero(p, n-1)) {
		n--
	}
	return n
}

// isZero reports whether field i is. The usual kinds avoid reflect.NewAt, which looks the type up.
func (s *shape) isZero(p unsafe.Pointer, i int) bool {
	switch f, at := s.fields[i], unsafe.Add(p, s.offsets[i]); f.kind {
	case shapePointer, shapeSlice, shapeBytes:
		return *(*unsafe.Pointer)(at) == nil
	case shapeInt, shapeBool:
		return slices.Max(unsafe.Slice((*byte)(at), f.size)) == 0
	}
	return s.field(p, i).IsZero()
}

func (s *shape) field(p unsafe.Pointer, i int) reflect.Value {
	return reflect.NewAt(s.fields[i].typ, unsafe.Add(p, s.offsets[i])).Elem()
}
