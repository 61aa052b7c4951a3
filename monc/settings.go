package monc

import (
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/wire"
)

// settingsState has what the leading monitor sent last. Each connection begins with all settings,
// so they need no epoch.
type settingsState struct {
	mu      sync.Mutex
	current *wire.Settings
	changed chan struct{} // nil: nobody waits
}

func (s *settingsState) take(next *wire.Settings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if next == nil || slices.Equal(next.All(), s.current.All()) {
		return
	}
	s.current = next
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// ClusterSettings returns the cluster-wide settings, which may be nil, and a channel that is closed
// when they change.
func (c *Client) ClusterSettings() (*wire.Settings, <-chan struct{}) {
	s := &c.settings
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.current, s.changed
}
