package wire

import (
	"reflect"
	"testing"
)

func TestAKeyMapChangeLeadsToTheNextMap(t *testing.T) {
	old := &KeyMap{Epoch: 5, Keys: []KeyID{1, 3, 5}}
	for _, keys := range [][]KeyID{{1, 3, 5}, {1, 3, 5, 8}, {3}, {1, 7, 9}, {9}} {
		next := &KeyMap{Epoch: 9, Required: true, Keys: keys, NextCA: 6}
		change := next.ChangeSince(old)
		if got, err := change.Apply(old); err != nil || !reflect.DeepEqual(got, next) {
			t.Errorf("%+v leads to %+v (%v), want %+v", change, got, err, next)
		}
		if _, err := change.Apply(next); err == nil {
			t.Error("a change applies to another map than its base")
		}
	}
	if change := (&KeyMap{Epoch: 9, Keys: []KeyID{1, 2, 3}}).ChangeSince(old); change != nil {
		t.Errorf("a key that has come back is described by %+v", change)
	}
}
