package monc

import (
	"errors"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// mapObserver is a msgr.Network that authenticates. Either map may be nil.
type mapObserver interface {
	ObserveMaps(*wire.KeyMap, *clustermap.MonMap)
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

// completeKeys turns a change of the key map into the whole map.
func (h *handler) completeKeys(m *wire.MonMaps) (err error) {
	if m.KeyChange != nil {
		m.Keys, err = m.KeyChange.Apply(h.keys)
	}
	if m.Keys != nil {
		h.keys = m.Keys
	}
	return err
}
