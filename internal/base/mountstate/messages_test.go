package mountstate

import (
	"reflect"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestSuccessorGetsWholeMessagesInOrder(t *testing.T) {
	s := newState(t)
	add := func(rank wire.Rank, tid wire.Tid, targetBytes int) (Message, Saved) {
		t.Helper()
		m := Message{Rank: rank, Tid: tid, By: Program{1, 2, 3},
			Body: &wire.Request{Op: wire.OpSymlink, Tid: tid, Name: strings.Repeat("x", targetBytes)}}
		saved, err := s.Messages.Add(m)
		if err != nil {
			t.Fatal(err)
		}
		return m, saved
	}
	_, durable := add(0, 1, 4000)
	last, _ := add(1, 1, 10)
	first, _ := add(0, 2, 1000)
	s.Messages.Remove(durable)
	second, _ := add(0, 3, 2000) // in the cells that have become free
	_, halfAdded := add(0, 4, 1000)
	s.Messages.Remove(halfAdded[2:])
	_, halfRemoved := add(0, 5, 1000)
	s.Messages.Remove(halfRemoved[:1])

	got, err := successorOf(t, s).Messages.All()
	if want := []Message{first, second, last}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the successor gets %d messages, %v; want the three that are whole", len(got), err)
	}
}
