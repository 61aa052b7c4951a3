package locker

import "slices"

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

// goal returns where the policy sends a steady lock.
func (l *Lock) goal(c cond) State {
	if c&demands == 0 {
		return decide(idlePolicy[l.typ][l.state], l.state, c)
	}
	return decide(policyByType[l.typ], l.state, c)
}
