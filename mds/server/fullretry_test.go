package server

import (
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

func TestRefusedWriteIsRepeatedBeforeLaterOnes(t *testing.T) {
	var sent, finished []string
	var answers []func(objecter.Result, error)
	var resume func()
	r := retryingWriter{
		submit: func(_ wire.ObjectID, ops []wire.ObjOp, _ objecter.Options, done func(objecter.Result, error)) {
			sent, answers = append(sent, ops[0].Key), append(answers, done)
		},
		pause: func(_ wire.ObjectID, then func()) { resume = then },
	}
	write := func(key string) {
		r.write(wire.ObjectID{Name: "dir"}, &objectWrite{ops: []wire.ObjOp{{Key: key}}, done: func(res objecter.Result) {
			finished = append(finished, key)
			if res.Errno != 0 {
				t.Errorf("%s: errno %d reached the core", key, res.Errno)
			}
		}})
	}
	write("a")
	write("b")
	write("c")
	answers[1](objecter.Result{Errno: uint32(syscall.ENOSPC)}, nil)
	write("d")
	answers[0](objecter.Result{}, nil)
	answers[2](objecter.Result{}, nil)
	if !slices.Equal(finished, []string{"a"}) {
		t.Fatalf("finished %v while b waits", finished)
	}
	resume()
	for _, answer := range answers[3:] {
		answer(objecter.Result{}, nil)
	}
	if !slices.Equal(sent, []string{"a", "b", "c", "b", "c", "d"}) || !slices.Equal(finished, []string{"a", "b", "c", "d"}) || len(r.queues) != 0 {
		t.Errorf("sent %v, finished %v, %d queues left", sent, finished, len(r.queues))
	}
}
