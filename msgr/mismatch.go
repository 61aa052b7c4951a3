package msgr

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// drainTime bounds the wait for a peer to read why its connection ends. Closing a TCP stream with
// unread input resets it, which can discard that last frame.
const drainTime = time.Second

// Level is the protocol level of the connection: the lower one of its two ends.
func (c *Conn) Level() wire.Level { return wire.LevelOfFeatures(c.features) }

// checkLevel refuses a message type that the peer could not decode.
func (c *Conn) checkLevel(t wire.Type) error {
	if level := c.Level(); level < wire.CurrentLevel && level < t.Level() {
		return fmt.Errorf("%w: %v needs protocol level %d, and %v has level %d: upgrade it",
			ErrFeatures, t, t.Level(), c.peer, level)
	}
	return nil
}

// undecodableError reports a frame of an unknown type, version or layout. Sending the frame again
// cannot help, so it ends a session as well.
type undecodableError struct{ cause error }

func (e undecodableError) Error() string   { return fmt.Sprintf("%v: %v", ErrFeatures, e.cause) }
func (e undecodableError) Unwrap() []error { return []error{ErrFeatures, e.cause} }

// decodeMessage is wire.Decode. A peer's report of a mismatch becomes an error, too.
func decodeMessage(t wire.Type, front []byte) (wire.Message, error) {
	m, err := wire.Decode(t, front)
	if err != nil {
		return nil, undecodableError{err}
	}
	if r, ok := m.(*wire.HelloRefused); ok && r.Code == wire.RefusedFeatures {
		return nil, refusal(r)
	}
	return m, nil
}

// mismatchReport returns what to tell the sender of an undecodable frame, or nil for other errors.
func mismatchReport(self Peer, err error) *wire.HelloRefused {
	e, ok := errors.AsType[undecodableError](err)
	if !ok {
		return nil
	}
	return &wire.HelloRefused{Code: wire.RefusedFeatures,
		Reason: fmt.Sprintf("%v cannot read a message (%v): upgrade the older of the two programs", self, e.cause)}
}

// reportMismatch logs err and tells the peer, if a mismatch is what ended the stream l.
func (c *Conn) reportMismatch(l *link, err error) {
	if !errors.Is(err, ErrFeatures) {
		return
	}
	c.opt.Log.Error().Err(err).Stringer("peer", c.peer).Msg("incompatible peer")
	report := mismatchReport(c.self, err)
	if report == nil {
		return
	}
	h := headerOf(0, report, nil)
	c.mu.Lock()
	_, err = c.out.frame(&h, report, nil)
	c.mu.Unlock()
	if err == nil && l.nc.SetDeadline(time.Now().Add(drainTime)) == nil {
		c.Flush()
		_, _ = io.Copy(io.Discard, l.nc) // ends with the peer's close or the deadline
	}
}
