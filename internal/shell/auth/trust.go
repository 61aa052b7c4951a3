package auth

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/capstan-fs/capstan/wire"
)

const needKey = "this cluster requires a key: use a configuration from `capstan auth create` or `capstan join`"

// trust knows which peers a process admits, and withdraws the admission of revoked keys.
type trust struct {
	plain grant         // of connections without TLS
	known chan struct{} // closed with the first key map

	tickets atomic.Pointer[ticketCiphers]

	mu     sync.Mutex
	keys   *wire.KeyMap
	grants map[wire.Identity]grant // at most one for each key in force
}

// grant is shared by all connections of one key. They end with its context.
type grant struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func newGrant() grant {
	ctx, cancel := context.WithCancelCause(context.Background())
	return grant{ctx, cancel}
}

func newTrust(allowPlain bool) *trust {
	t := &trust{plain: newGrant(), known: make(chan struct{}), keys: &wire.KeyMap{}, grants: map[wire.Identity]grant{}}
	if !allowPlain {
		t.endPlain()
	}
	return t
}

func (t *trust) allowsPlain() bool { return t.plain.ctx.Err() == nil }

func (t *trust) endPlain() { t.plain.cancel(refuse(denied, needKey).err()) }

func (t *trust) required() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.keys.Required
}

// update applies a key map if it is newer.
func (t *trust) update(keys *wire.KeyMap) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.learnTicketSecrets(keys)
	if keys.Epoch <= t.keys.Epoch {
		return
	}
	if t.keys.Epoch == 0 {
		defer close(t.known)
	}
	t.keys = keys
	for id, g := range t.grants {
		if keys.Revoked(&id) {
			g.cancel(revokedVerdict(&id).err())
			delete(t.grants, id)
		}
	}
	if keys.Required {
		t.endPlain()
	}
}

// validity returns a context that ends when the key is revoked.
func (t *trust) validity(id *wire.Identity) context.Context { return t.grant(id).ctx }

// withdraw records a revocation that no map has told: the holder of a revoked key gets no maps.
func (t *trust) withdraw(id *wire.Identity, cause error) { t.grant(id).cancel(cause) }

func (t *trust) grant(id *wire.Identity) grant {
	t.mu.Lock()
	defer t.mu.Unlock()
	g, ok := t.grants[*id]
	if ok {
		return g
	}
	g = newGrant()
	if t.keys.Revoked(id) {
		g.cancel(revokedVerdict(id).err())
	} else {
		t.grants[*id] = g
	}
	return g
}
