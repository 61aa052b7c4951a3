package lostcount

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

type fakePG struct {
	names []string
	lost  map[string]bool
	next  func()

	revived string
}

func (p *fakePG) List(after string, limit int) (list []wire.ObjVersion) {
	from, _ := slices.BinarySearch(p.names, after+"\x00")
	for _, name := range p.names[from:min(from+limit, len(p.names))] {
		list = append(list, wire.ObjVersion{Name: name})
	}
	return list
}

func (p *fakePG) Scan(after string, limit int) []wire.ObjVersion { return p.List(after, limit) }
func (p *fakePG) Prefetch(string)                                {}
func (p *fakePG) LostWithinSize(name string) bool                { return p.lost[name] }
func (p *fakePG) Revived(name string) bool                       { return name == p.revived }

func (p *fakePG) Read(_ sched.Class, work, then func()) {
	work()
	p.next = then
}

func TestChangesDuringAndAfterTheWalkCountOnce(t *testing.T) {
	rng, p := rand.New(rand.NewPCG(1, 2)), &fakePG{lost: map[string]bool{}}
	for i := range 3*batchNames + 7 {
		p.names = append(p.names, fmt.Sprintf("%04d", i))
		p.lost[p.names[i]] = i%2 == 0
	}
	c := New(p, p)
	change := func() {
		for range 500 {
			name := p.names[rng.IntN(len(p.names))]
			counted := c.Counts(name)
			p.lost[name] = rng.IntN(3) == 0
			c.Changed(name, counted)
		}
	}
	for interval := range 2 {
		c.NewInterval()
		c.Begin()
		for p.next != nil {
			change()
			step := p.next
			p.next = nil
			step()
		}
		change()
		want := len(slices.DeleteFunc(slices.Clone(p.names), func(name string) bool { return !p.lost[name] }))
		if c.Count() != uint64(want) {
			t.Errorf("interval %d: counted %d, want %d", interval, c.Count(), want)
		}
	}
}

func TestARevivedObjectIsMarkedButNotLost(t *testing.T) {
	p := &fakePG{names: []string{"a", "b"}, revived: "b"}
	c := New(p, p)
	c.Begin()
	p.next()
	if c.None() || c.Count() != 0 {
		t.Errorf("after the walk: %+v", c.count)
	}
	counted := c.Counts("b")
	p.revived = ""
	c.Changed("b", counted)
	if !c.None() {
		t.Errorf("after the mark was removed: %+v", c.count)
	}
}
