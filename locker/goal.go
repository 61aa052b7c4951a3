package locker

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
)

// demands are the conditions that hold only while a request waits or the object is read-only.
const demands = needRd | needWr | needX | isReadonly

// idlePolicy has, by type and state, the policy lines that can match without a demand. Most
// evaluations have none, and would spend their time on the other lines.
var idlePolicy = func() (p [numTypes][][]policyLine) {
	for t := range numTypes {
		for s := range State(len(types[t].table.Rows)) {
			p[t] = append(p[t], slices.DeleteFunc(slices.Clone(policyByType[t]), func(ln policyLine) bool {
				return ln.yes&demands != 0 || ln.in != noState && ln.in != s || ln.but == s
			}))
		}
	}
	return p
}()

// restful marks the steady states that the policy leaves only for a demand, for mix, or for a client
// that wants to change what the lock guards. Three of the four locks of a new file stay in one.
var restful = func() (r [numTypes][]bool) {
	for t := range numTypes {
		for s, row := range types[t].table.Rows {
			moves := func(ln policyLine) bool { return ln.to != State(s) && ln.yes&(wantX|wantW|isScatter) == 0 }
			r[t] = append(r[t], row.Steady && !slices.ContainsFunc(idlePolicy[t][s], moves))
		}
	}
	return r
}()

// wantedOf returns a superset of what the clients of obj want; all bits if it is read-only.
func wantedOf(obj Object) caps.Bits {
	if obj.Traits()&ReadOnly != 0 {
		return ^caps.Bits(0)
	}
	_, wanted := bounds(obj)
	return wanted
}

// rests reports whether an evaluation of l would certainly do nothing.
func (l *Lock) rests(wanted caps.Bits) bool {
	return restful[l.typ][l.state] && l.ext == nil && l.flags&(wantMix|wantSync) == 0 &&
		wanted&types[l.typ].bits(lx|lw|lb) == 0
}

// goal returns where the policy sends a steady lock.
func (l *Lock) goal(c cond) State {
	if c&demands == 0 {
		return decide(idlePolicy[l.typ][l.state], l.state, c)
	}
	return decide(policyByType[l.typ], l.state, c)
}
