package differ

import (
	"math/rand/v2"
)

// Profile is a family of programs.
type Profile struct {
	Name      string
	Programs  int  // how many make a run of a few seconds
	OnRequest bool // it only runs if a test names it

	build   func(*generator)
	timed   bool // in every other program, so that the rest run at full speed
	shrinks bool // any subset of the steps is a valid program
}

// Profiles lists all families.
var Profiles = []Profile{
	{Name: "names", Programs: 6, build: (*generator).names, timed: true, shrinks: true},
	{Name: "permissions", Programs: 8, build: (*generator).permissions, timed: true, shrinks: true},
	{Name: "races", Programs: 100, build: (*generator).race},
	{Name: "cwd", Programs: 4, build: (*generator).workingDirectory},
	{Name: "data", Programs: 6, build: (*generator).data, timed: true, shrinks: true},
	{Name: "resting", Programs: 3, OnRequest: true, build: (*generator).restingData, shrinks: true},
	{Name: "atime", Programs: 2, build: (*generator).accessTime},
	{Name: "mmap", Programs: 8, build: (*generator).mappings},
	{Name: "locks", Programs: 10, build: (*generator).locks, shrinks: true},
	{Name: "waiters", Programs: 6, build: (*generator).waiter},
}

func (p Profile) generate(seed uint64) program {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	g.timed = p.timed && seed%2 == 0
	p.build(g)
	return g.program
}
