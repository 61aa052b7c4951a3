package mds

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
)

// storedLayout describes the stored fields of a type, at any depth.
func storedLayout(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		return t.Kind().String() + " " + storedLayout(t.Elem())
	case reflect.Struct:
		var fields []string
		for f := range t.Fields() {
			if f.Anonymous {
				fields = append(fields, storedLayout(f.Type))
			} else if f.IsExported() && f.Tag.Get("msgpack") != "-" {
				fields = append(fields, f.Name, storedLayout(f.Type), string(f.Tag))
			}
		}
		return fmt.Sprint(fields)
	}
	return t.Kind().String()
}

func sameLayout[V, R any](t *testing.T) {
	if view, rec := storedLayout(reflect.TypeFor[V]()), storedLayout(reflect.TypeFor[R]()); view != rec {
		t.Errorf("tools see   %s\nranks store %s", view, rec)
	}
}

func TestToolsSeeTheLayoutThatRanksStore(t *testing.T) {
	sameLayout[DentryRecord, record.Dentry](t)
	sameLayout[HeaderRecord, record.Header](t)
	sameLayout[EntryRecord, record.Entry](t)
	sameLayout[IndexRecord, record.Location](t)
}

func TestToolsReadOlderVersions(t *testing.T) {
	version3 := []byte{3, 0x98, 4, 0, 2, 7, 0, 0xc0, 0x91, 100, 0xc0}
	if rec, err := DecodeDentry(version3); err != nil || rec.Ino != 7 || rec.Charge.Bytes != 100 {
		t.Errorf("%+v, %v", rec, err)
	}
	if _, err := DecodeDentry(version3[:5]); err == nil {
		t.Error("a truncated record was read")
	}
}
