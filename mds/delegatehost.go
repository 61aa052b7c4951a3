package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/delegate"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initDelegations() {
	r.delegate = &delegate.Service{Requests: r.requests, Tree: r.names, Layouts: r.ops.Layouts,
		Shared: delegate.Shared, Off: r.cfg.Wrong != 0}
	r.requests.Register(wire.OpDelegate, r.delegate)
	r.requests.StartAsync, r.replicas.Ancestors.AfterRecall = r.delegate.Start, r.delegate.RecallUnsure
	r.stats.RecallDelegations = func(dirs []wire.Ino, done func()) bool {
		below := r.caps.Delegations.Below(dirs...)
		if len(below) > 0 {
			r.caps.Delegations.Recall(below, done)
		}
		return len(below) > 0
	}
}

// keepsOrder reports whether a message must stay behind its session's asynchronous requests.
func keepsOrder(m wire.Message) bool {
	return m.WireType() != wire.TRenew && m.WireType() != wire.TReconnect
}
