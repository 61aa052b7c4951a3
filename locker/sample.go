package locker

import (
	"iter"

	"github.com/capstan-fs/capstan/caps"
)

// fewClients are visited one by one, even if their object is sampled.
const fewClients = 4

// sampled is an Object that may have thousands of clients. Each of their answers evaluates its locks, and
// an evaluation must not visit them all.
type sampled interface {
	// SampleClients returns the loner, and three clients for each pair of Issued and Wanted, or as many
	// as there are. One of the three is neither the loner nor the holder of a given lock's xlock.
	SampleClients() []ClientCaps
	// IssuedTo returns the Issued of one client.
	IssuedTo(client uint64) caps.Bits
}

// sampleOf returns a sample of the n clients of obj, or nil if they are to be visited one by one.
func sampleOf(obj Object, n int) []ClientCaps {
	if n > fewClients {
		if s, ok := obj.(sampled); ok {
			return s.SampleClients()
		}
	}
	return nil
}

// visit yields the sample, or without one the n clients of obj.
func visit(obj Object, n int, sample []ClientCaps) iter.Seq[ClientCaps] {
	return func(yield func(ClientCaps) bool) {
		if sample != nil {
			n = len(sample)
		}
		for i := range n {
			var cl ClientCaps
			if sample != nil {
				cl = sample[i]
			} else {
				cl = obj.Client(i)
			}
			if !yield(cl) {
				return
			}
		}
	}
}

// issuedTo returns what a client may hold of obj.
func issuedTo(obj Object, client uint64) caps.Bits {
	n := obj.Clients()
	if n > fewClients {
		if s, ok := obj.(sampled); ok {
			return s.IssuedTo(client)
		}
	}
	for i := range n {
		if cl := obj.Client(i); cl.Client == client {
			return cl.Issued
		}
	}
	return 0
}
