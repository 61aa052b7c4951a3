package server

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/msgr"
)

// relayDialTimeout is short, because a silent leader is soon replaced.
const relayDialTimeout = time.Second

// dialLeaderFor opens a stream to the leader for a peer that cannot reach it. The peer authenticates
// itself on that stream, so it gains none of this monitor's rights.
func (d *Daemon) dialLeaderFor(ctx context.Context, peer *msgr.Conn) (net.Conn, error) {
	addr := d.leaderAddr()
	if addr == "" {
		return nil, fmt.Errorf("mon.%s follows no leader", d.cfg.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, relayDialTimeout)
	defer cancel()
	stream, err := auth.Transport(d.cfg.Net).Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("mon.%s cannot reach the leader: %w", d.cfg.Name, err)
	}
	// The leader's audit log has this monitor's address in place of the peer's.
	d.log.Info().Str("peer", peerOf(peer).Name).Stringer("as", stream.LocalAddr()).Msg("relaying to the leader")
	return stream, nil
}
