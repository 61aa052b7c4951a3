package objecter

import "github.com/capstan-fs/capstan/wire"

// One connection does not keep the changes of an object in order: a primary drops waiting operations
// when its interval ends, and may accept a later one before the earlier is resent. So each change names
// the open one before it, and the primary refuses to run it first. Objecter.mu guards all of this.

// addChange makes q the newest open change.
func (ob *object) addChange(q *op) {
	if q.earlier = ob.lastChange; q.earlier != nil {
		q.earlier.later = q
	}
	ob.lastChange = q
}

func (ob *object) removeChange(q *op) {
	if q.earlier != nil {
		q.earlier.later = q.later
	}
	if q.later != nil {
		q.later.earlier = q.earlier
	} else {
		ob.lastChange = q.earlier
	}
	q.earlier, q.later = nil, nil
}

// after is the value of wire.OSDOp.After.
func (q *op) after() wire.Tid {
	if q.earlier == nil {
		return 0
	}
	return q.earlier.tid
}

// withLaterChanges extends a choice of operations, made in tid order, to the changes that follow them.
// Their refusals may be on their way. A steady writer that waited for each would never catch up.
func withLaterChanges(which func(*op) bool) func(*op) bool {
	chosen := map[*op]bool{}
	return func(q *op) bool {
		if chosen[q.earlier] || which(q) {
			chosen[q] = true
		}
		return chosen[q]
	}
}
