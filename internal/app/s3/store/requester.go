package store

import "errors"

// ErrAbandoned ends a request whose client has left (GW8).
var ErrAbandoned = errors.New("the client has closed its connection")

// Requester is the client that waits for the outcome of a request.
type Requester interface {
	// Gone reports whether the client has stopped waiting.
	Gone() bool
	// KeepWaiting announces work that may take long, and during which the client has nothing to send.
	KeepWaiting()
}

// patient is a Requester that waits for ever.
type patient struct{}

func (patient) Gone() bool   { return false }
func (patient) KeepWaiting() {}

// Serve names the client of the request.
func (b *Bucket) Serve(r Requester) { b.requester = r }

// stillWanted precedes each piece of a long job, and each change that others can see.
func (b *Bucket) stillWanted() error {
	if b.requester.Gone() {
		return ErrAbandoned
	}
	return nil
}
