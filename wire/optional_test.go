package wire

import (
	"bytes"
	"reflect"
	"testing"
)

type (
	oldItem struct{ N uint32 }
	oldList struct{ Items []oldItem }
	newItem struct {
		N    uint32
		Name string `wire:"optional"`
		Ino  Ino    `wire:"optional"`
	}
	newList struct {
		Items []newItem
		More  bool `wire:"optional"`
	}
)

func (*oldList) WireType() Type { return 0 }
func (*newList) WireType() Type { return 0 }

func TestOptionalFields(t *testing.T) {
	old := encoded(t, &oldList{Items: []oldItem{{1}, {2}}})
	unused := &newList{Items: []newItem{{N: 1}, {N: 2}}}
	used := &newList{Items: []newItem{{N: 1, Name: "a"}, {N: 2, Ino: 7}}, More: true}

	if got := encoded(t, unused); !bytes.Equal(got, old) {
		t.Errorf("zero optional fields: %x, want %x", got, old)
	}
	if got := AppendFor(nil, used, Level1); !bytes.Equal(got, old) {
		t.Errorf("level 1: %x, want %x", got, old)
	}
	got := &newList{}
	for _, want := range []*newList{used, unused} { // the second must clear what the first set
		if err := Unmarshal(encoded(t, want), got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("decoded %+v, %v, want %+v", got, err, want)
		}
	}
	if err := Unmarshal(encoded(t, used), &oldList{}); err == nil {
		t.Error("unknown fields were dropped without an error")
	}
}
