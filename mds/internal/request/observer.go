package request

// Observer is told of requests as they wait and end. It must change nothing.
type Observer interface {
	// Parking comes before the request's Reason and ParkedAt are replaced.
	Parking(q *Request, reason string)
	Ended(q *Request)
}

// ParkedAt returns when the request last began to wait.
func (q *Request) ParkedAt() int64 { return q.parkedAt }

// Redirected reports whether the request was sent on to another rank.
func (q *Request) Redirected() bool { return q.redirected }

// IsLockWait reports whether a reason is a wait for other clients: for a metadata lock, for their
// caps or for a file lock.
func IsLockWait(reason string) bool {
	return reason == WaitLock || reason == WaitCaps || reason == WaitDelegation || reason == WaitFileLock
}
