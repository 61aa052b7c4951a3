package auth

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

const needKey = "this cluster requires a key: use a configuration from `capstan auth create` or `capstan join`"

// trust knows which peers a process admits, and withdraws the admission of revoked keys.
type trust struct {
	plain grant         // of connections without TLS
	known chan struct{} // closed with the first key map

	tickets atomic.Pointer[ticketCiphers]

	mu     sync.Mutex
	keys   *keyring.Roster
	grants map[wire.KeyID]map[wire.Identity]grant // of keys in force
	// unlisted has the keys with grants that the roster does not name, such as those that are newer. Any
	// next roster may revoke them. Other keys are revoked only by leaving the list.
	unlisted map[wire.KeyID]struct{}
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
	t := &trust{plain: newGrant(), known: make(chan struct{}), keys: &keyring.Roster{},
		grants: map[wire.KeyID]map[wire.Identity]grant{}, unlisted: map[wire.KeyID]struct{}{}}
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
	return t.keys.Head().Required
}

// update applies a key map if it is newer.
func (t *trust) update(keys *keyring.Roster) {
	t.mu.Lock()
	defer t.mu.Unlock()
	head, old := keys.Head(), t.keys
	t.learnTicketSecrets(head)
	if head.Epoch <= old.Head().Epoch {
		return
	}
	if old.Head().Epoch == 0 {
		defer close(t.known)
	}
	t.keys = keys
	_, removed := keys.Since(old)
	for _, key := range slices.AppendSeq(removed, maps.Keys(t.unlisted)) {
		t.review(key)
	}
	if head.Required {
		t.endPlain()
	}
}

// review ends the grants of a key if the roster revokes it. The caller holds mu.
func (t *trust) review(key wire.KeyID) {
	for id, g := range t.grants[key] {
		if t.keys.Revoked(&id) {
			g.cancel(revokedVerdict(&id).err())
			delete(t.grants[key], id)
		}
	}
	delete(t.unlisted, key)
	if len(t.grants[key]) == 0 {
		delete(t.grants, key)
	} else if !t.keys.Lists(key) {
		t.unlisted[key] = struct{}{}
	}
}

// validity returns a context that ends when the key is revoked.
func (t *trust) validity(id *wire.Identity) context.Context { return t.grant(id).ctx }

// withdraw records a revocation that no map has told: the holder of a revoked key gets no maps.
func (t *trust) withdraw(id *wire.Identity, cause error) { t.grant(id).cancel(cause) }

func (t *trust) grant(id *wire.Identity) grant {
	t.mu.Lock()
	defer t.mu.Unlock()
	g, ok := t.grants[id.Key][*id]
	if ok {
		return g
	}
	g = newGrant()
	if t.grants[id.Key] == nil {
		t.grants[id.Key] = map[wire.Identity]grant{}
	}
	t.grants[id.Key][*id] = g
	t.review(id.Key)
	return g
}
