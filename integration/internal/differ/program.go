package differ

import (
	"encoding/binary"
	"math/rand/v2"

	"golang.org/x/sys/unix"
)

// program is a list of steps. Its results may depend on the order of at most one race.
type program struct {
	steps  []Step
	timed  bool // compare file times; this costs a clock tick for each step
	paused bool // pause the servers while racing steps start
}

// schedule returns the indexes of the steps, grouped by which start together.
func (p program) schedule(o order) (groups [][]int) {
	for i := 0; i < len(p.steps); i++ {
		switch {
		case p.steps[i].Timing != racing || o == asWritten:
			groups = append(groups, []int{i})
		case o == swapped:
			groups = append(groups, []int{i + 1}, []int{i})
			i++
		default:
			groups = append(groups, []int{i, i + 1})
			i++
		}
	}
	return groups
}

// generator builds a program from random choices.
type generator struct {
	*rand.Rand
	program
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }
func (g *generator) anyone() actor    { return actor(g.IntN(len(identities))) }
func (g *generator) root() actor      { return pick(g, rootA, rootB) }
func (g *generator) fill() byte       { return byte(1 + g.IntN(255)) }

func (g *generator) add(a actor, steps ...Step) {
	for _, s := range steps {
		s.Actor = a
		g.steps = append(g.steps, s)
	}
}

func open(fd int, path string, flags int, mode uint32) Step {
	return Step{Op: "open", FD: fd, Path: path, Flags: flags, Mode: mode}
}

// create makes a file with a little data and exactly this mode.
func (g *generator) create(a actor, path string, mode uint32) {
	g.add(a, open(1, path, unix.O_WRONLY|unix.O_CREAT, 0o600), Step{Op: "write", FD: 1, Len: 10, Fill: g.fill()},
		Step{Op: "close", FD: 1}, Step{Op: "chmod", Path: path, Mode: mode})
}

func (g *generator) lstat(path string) Step {
	return Step{Op: "lstat", Path: path, Flags: pick(g, 0, 0, unix.STATX_BTIME)}
}

// inspect looks at paths through both mounts.
func (g *generator) inspect(paths ...string) {
	for _, path := range paths {
		for _, a := range []actor{rootA, rootB} {
			g.add(a, g.lstat(path), Step{Op: "contents", Path: path})
		}
	}
}

// utimes sets each time to the past, the future or the present, or leaves it.
func (g *generator) utimes(path string) Step {
	one := func() unix.Timespec {
		return pick(g, unix.Timespec{Sec: 1e9, Nsec: g.Int64N(1e9)}, unix.Timespec{Sec: 4e9, Nsec: g.Int64N(1e9)},
			unix.Timespec{Nsec: unix.UTIME_NOW}, unix.Timespec{Nsec: unix.UTIME_OMIT})
	}
	return Step{Op: "utimes", Path: path, Times: []unix.Timespec{one(), one()}}
}

// acl returns an ACL in the xattr format. One in four is equivalent to a mode.
func (g *generator) acl() []byte {
	const owner, user, owningGroup, group, mask, other, noID = 1, 2, 4, 8, 16, 32, ^uint32(0)
	le := binary.LittleEndian
	value := le.AppendUint32(nil, 2)
	entry := func(tag uint16, id uint32) {
		value = le.AppendUint32(le.AppendUint16(le.AppendUint16(value, tag), pick[uint16](g, 0, 4, 5, 6, 7, 7)), id)
	}
	extended := !g.oneIn(4)
	entry(owner, noID)
	if extended {
		entry(user, pick[uint32](g, user1, user2, user3))
	}
	entry(owningGroup, noID)
	if extended {
		entry(group, sharedGroup)
		entry(mask, noID)
	}
	entry(other, noID)
	return value
}
