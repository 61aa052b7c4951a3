package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// access is an operation on one key. Every value is written once, and "" means no object.
type access struct {
	reads       bool
	conditional bool
	from, to    string
}

type result struct {
	value   string
	refused bool
}

var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		a, r := input.(access), output.(result)
		switch {
		case a.reads:
			return r.value == state, state
		case a.conditional && a.from != state:
			return r.refused, state
		}
		return !r.refused, a.to
	},
}

const contested = "dir/key"

// throughGateway compares by the ETag that the last read has returned.
func (f fixture) throughGateway(a access, etag *string) (result, error) {
	var cond Condition
	if a.conditional {
		cond = ifETag(*etag)
	}
	var err error
	switch {
	case a.reads:
		data, o, err := f.get(owner, contested)
		*etag = o.ETag
		if errors.Is(err, ErrNoKey) {
			return result{}, nil
		}
		return result{value: data}, err
	case a.to == "":
		err = f.deleteIf(owner, contested, cond)
	default:
		err = f.putBody(owner, contested, bodyOf(a.to), cond)
	}
	if errors.Is(err, errCondition) {
		return result{refused: true}, nil
	}
	return result{}, err
}

// throughMount can only ask that there is no file, which link(2) does.
func (f fixture) throughMount(a access) (result, error) {
	if a.reads {
		data, err := os.ReadFile(f.path(contested))
		if errors.Is(err, fs.ErrNotExist) {
			return result{}, nil
		}
		return result{value: string(data)}, err
	}
	draft := f.path(a.to)
	if err := os.WriteFile(draft, []byte(a.to), 0o644); err != nil {
		return result{}, err
	}
	if !a.conditional {
		return result{}, os.Rename(draft, f.path(contested))
	}
	err := os.Link(draft, f.path(contested))
	if errors.Is(err, fs.ErrExist) {
		return result{refused: true}, nil
	}
	return result{}, err
}

// GW3.
func TestConditionalWritesAreLinearizable(t *testing.T) {
	const clients, rounds = 5, 40
	f := newFixture(t)
	f.mkdir("dir", 0o755)
	gateways := []fixture{f, f.otherGateway()}
	var mu sync.Mutex
	var history []porcupine.Operation
	var all sync.WaitGroup
	rng := seeds.Rand(t)
	began := time.Now()
	for id := range clients {
		all.Go(func() {
			var last, etag string
			for i := range 2 * rounds {
				a := access{reads: i%2 == 0, conditional: rng.IntN(5) > 0, from: last, to: fmt.Sprint(id, "-", i)}
				op := porcupine.Operation{ClientId: id, Call: int64(time.Since(began))}
				var r result
				var err error
				if id == 0 {
					a.from = ""
					r, err = f.throughMount(a)
				} else {
					if rng.IntN(5) == 0 {
						a.to = ""
					}
					r, err = gateways[id%2].throughGateway(a, &etag)
				}
				if err != nil {
					t.Errorf("client %d, %+v: %v", id, a, err)
					return
				}
				last = r.value
				op.Input, op.Output, op.Return = a, r, int64(time.Since(began))
				mu.Lock()
				history = append(history, op)
				mu.Unlock()
			}
		})
	}
	all.Wait()
	outcomes := map[bool]int{}
	for _, op := range history {
		if a := op.Input.(access); a.conditional && !a.reads {
			outcomes[op.Output.(result).refused]++
		}
	}
	if !porcupine.CheckOperations(register, history) || len(outcomes) < 2 {
		t.Errorf("no order explains these, or they had no conflict (refused: %v):\n%+v", outcomes, history)
	}
}

// A deletion removes the directories that another's upload is about to use.
func TestUploadsSurviveThePruningOfTheirDirectories(t *testing.T) {
	f := newFixture(t)
	var all sync.WaitGroup
	for id, gateway := range []fixture{f, f, f.otherGateway()} {
		all.Go(func() {
			key := []string{"a/b/", "a/b/one", "a/b/two"}[id]
			for range 40 {
				if err := errors.Join(gateway.put(owner, key, ""), gateway.getError(owner, key), gateway.delete(owner, key)); err != nil {
					t.Errorf("%s: %v", key, err)
					return
				}
			}
		})
	}
	all.Wait()
}
