package monc

import (
	"errors"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// mapObserver is a msgr.Network that authenticates. Either map may be nil.
type mapObserver interface {
	ObserveMaps(*keyring.Roster, *clustermap.MonMap)
}

// authWatch lets Dial give up on a wrong key at once, but not on one misconfigured monitor.
type authWatch struct {
	failures int // since a monitor last admitted the client
	failed   chan error
}

// dialled takes the outcome of a dial to one of so many monitors.
func (w *authWatch) dialled(err error, monitors int) {
	if err == nil {
		w.failures = 0
	}
	if !msgr.AuthFailed(err) && !errors.Is(err, msgr.ErrRefused) {
		return
	}
	if w.failures++; w.failures >= monitors || errors.Is(err, msgr.ErrDenied) {
		select {
		case w.failed <- err:
		default:
		}
	}
}

// takeKeys returns the roster that m brings, whole or as a change. It returns nil if m has none.
func (h *handler) takeKeys(m *wire.MonMaps) (_ *keyring.Roster, err error) {
	switch {
	case m.KeyChange != nil:
		h.keys, err = h.keys.After(m.KeyChange)
	case m.Keys != nil:
		h.keys = keyring.RosterOf(m.Keys)
	default:
		return nil, nil
	}
	return h.keys, err
}
