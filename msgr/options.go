package msgr

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/wire"
)

// Options of a server or a dialled connection; the zero value is good.
type Options struct {
	HelloTimeout time.Duration // until both sides know each other; 10 s
	Limits       Limits        // of received frames and of sent data; DefaultLimits
	MaxQueued    int           // bytes; Send refuses with ErrFull above it; 256 MiB
	Linger       time.Duration // how long a server keeps a session without a stream; 5 min
	Features     uint64        // what this side can do
	Need         uint64        // what the peer must be able to do
	Level        wire.Level    // the protocol level to announce; wire.CurrentLevel
	Screen       Screen        // of a server; nil: every peer and frame passes
	Log          zerolog.Logger

	// DiscardAtDeath makes the kernel drop what it has not delivered when the dialling process dies. Otherwise
	// it goes on sending that, for minutes if the peer is out of reach.
	DiscardAtDeath bool

	// Relay, if set on a server, opens the onward stream for a peer that dials with Relayed. The Conn
	// only describes that peer. The peer is told the error.
	Relay func(context.Context, *Conn) (net.Conn, error)
}

func (o Options) withDefaults() Options {
	o.Features |= cmp.Or(o.Level, wire.CurrentLevel).Features()
	if o.HelloTimeout == 0 {
		o.HelloTimeout = 10 * time.Second
	}
	if o.Limits == (Limits{}) {
		o.Limits = DefaultLimits
	}
	if o.MaxQueued == 0 {
		o.MaxQueued = 256 << 20
	}
	if o.Linger == 0 {
		o.Linger = 5 * time.Minute
	}
	return o
}
