package monc

import (
	"errors"
	"fmt"
	"sync"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// ErrStaleMonitor says that the only leader that answers has returned from an old image.
var ErrStaleMonitor = errors.New("its store is from before the cluster had its present monitors")

// GrowthStore keeps for later processes what a client has seen of the cluster's growth.
type GrowthStore interface {
	Growth() clustermap.Growth
	// RememberGrowth is called on the connection's reader.
	RememberGrowth(clustermap.Growth)
}

// growthWatch tells the cluster's leader from a stale sole voter, which leads a cluster of its own.
type growthWatch struct {
	store GrowthStore // may be nil

	mu       sync.Mutex
	seen     clustermap.Growth
	fromSole bool // the newest maps came from a sole voter
}

func (w *growthWatch) init(store GrowthStore) {
	if store != nil {
		w.store = store
		w.seen = store.Growth()
	}
}

// judge returns ErrStaleMonitor if the sender of m must be passed over. The first maps on each
// connection have a MonMap.
func (w *growthWatch) judge(m *wire.MonMaps) error {
	if len(m.MonMap) == 0 {
		return nil
	}
	mons, err := clustermap.DecodeMonMap(m.MonMap)
	if err != nil {
		return err
	}
	w.mu.Lock()
	stale := w.seen.Outdates(m.Voters, mons)
	shown := clustermap.GrowthIn(m.Voters, mons)
	grown := shown.After(w.seen)
	if grown {
		w.seen = shown
	}
	seen := w.seen
	w.mu.Unlock()
	if stale {
		return ErrStaleMonitor
	}
	if grown && w.store != nil {
		w.store.RememberGrowth(seen)
	}
	return nil
}

// accepts reports whether to use the leader at addr, which has sent m.
func (c *Client) accepts(addr string, m *wire.MonMaps) bool {
	err := c.growth.judge(m)
	if err == nil {
		return true
	}
	c.mu.Lock()
	first := c.passedOver == nil
	c.passedOver = fmt.Errorf("the monitor at %s is passed over: %w", addr, err)
	c.mu.Unlock()
	if first {
		c.cfg.Log.Info().Err(err).Str("mon", addr).Msg("passing over a monitor")
	}
	return false
}

// follow notes whose maps the client has taken.
func (w *growthWatch) follow(voters *wire.MonVoters) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fromSole = voters != nil && voters.Sole
}

// mayHaveForked reports whether the client's maps may be of another history than those of the next
// monitor. A change of that monitor's map would then not fit them.
func (w *growthWatch) mayHaveForked() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.fromSole
}
