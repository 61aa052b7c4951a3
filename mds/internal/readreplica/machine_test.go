package readreplica

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
)

// A rank cannot be copied, and has far fewer states than the world around it. So the explorer runs each
// party's code once for each pair of its own state and an input, and from then on looks the result up.

type party uint8

const (
	authority party = iota
	replica
	client
	parties
)

func (p party) String() string { return [...]string{"authority", "replica", "client"}[p] }

// An actor is the code of a party. An input is a move or a message, which it must not change.
type actor interface {
	// take reports whether the input is possible now.
	take(input any, send func(to party, message any)) bool
	view() view
}

// A view has all of an actor's state that can affect its future.
type view struct {
	caps    caps.Bits // that the client uses, or that the authority would revoke before a change
	owner   uint32    // of the file
	waits   bool      // a request at the authority, or a revoke at the client
	borrows bool      // the client has a borrowed cap
	rest    string
}

type (
	stateID int32
	inputID int32
	queueID int32
)

// inputs numbers them by content.
type inputs struct {
	values []any
	ids    map[string]inputID
}

func (t *inputs) ofMove(m move) inputID { return t.add(string(m), m) }

func (t *inputs) ofMessage(m any) inputID { return t.add(describe(m)+encode(m), m) }

func (t *inputs) add(key string, value any) inputID {
	id, known := t.ids[key]
	if !known {
		id = inputID(len(t.values))
		t.ids[key] = id
		t.values = append(t.values, value)
	}
	return id
}

func describe(input any) string {
	if m, is := input.(move); is {
		return string(m)
	}
	return fmt.Sprintf("%T", input)
}

func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

const emptyQueue queueID = 0

// A queue is a shorter one and a last input.
type queue struct {
	before queueID
	last   inputID
}

// queues numbers them by content.
type queues struct {
	values []queue
	ids    map[queue]queueID
}

func newQueues() queues { return queues{values: []queue{emptyQueue: {}}, ids: map[queue]queueID{}} }

func (t *queues) push(before queueID, last inputID) queueID {
	q := queue{before, last}
	id, known := t.ids[q]
	if !known {
		id = queueID(len(t.values))
		t.ids[q] = id
		t.values = append(t.values, q)
	}
	return id
}

func (t *queues) pop(id queueID) (head inputID, rest queueID) {
	q := t.values[id]
	if q.before == emptyQueue {
		return q.last, emptyQueue
	}
	head, rest = t.pop(q.before)
	return head, t.push(rest, q.last)
}

type stimulus struct {
	state stateID
	input inputID
}

type outcome struct {
	possible bool
	next     stateID
	outputs  []delivery
}

type delivery struct {
	to    party
	input inputID
}

// A machine is the known states of an actor, and the steps between them.
type machine struct {
	inputs   *inputs
	fresh    func() actor
	views    []view      // by state
	paths    [][]inputID // … and how it was first reached
	ids      map[view]stateID
	outcomes map[stimulus]outcome
}

func newMachine(in *inputs, fresh func() actor) *machine {
	m := &machine{inputs: in, fresh: fresh, ids: map[view]stateID{}, outcomes: map[stimulus]outcome{}}
	m.add(fresh().view(), nil)
	return m
}

func (m *machine) add(v view, path []inputID) stateID {
	id, known := m.ids[v]
	if !known {
		id = stateID(len(m.views))
		m.ids[v] = id
		m.views = append(m.views, v)
		m.paths = append(m.paths, path)
	}
	return id
}

func (m *machine) step(state stateID, input inputID) outcome {
	result, known := m.outcomes[stimulus{state, input}]
	if known {
		return result
	}
	a := m.fresh()
	for _, earlier := range m.paths[state] {
		a.take(m.inputs.values[earlier], func(party, any) {})
	}
	result.possible = a.take(m.inputs.values[input], func(to party, message any) {
		result.outputs = append(result.outputs, delivery{to, m.inputs.ofMessage(message)})
	})
	if result.possible {
		result.next = m.add(a.view(), append(slices.Clone(m.paths[state]), input))
	}
	m.outcomes[stimulus{state, input}] = result
	return result
}
