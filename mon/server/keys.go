package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// keyStore is the monitor as its auth.Authority sees it.
type keyStore struct{ *Daemon }

func (s keyStore) Ring() *keyring.Ring { return s.fsm.now().Keys }

func (s keyStore) Mons() []clustermap.MonInfo { return s.fsm.now().Mon.Mons }

func (s keyStore) Commit(e keyring.Edit) error {
	err := s.commit(&mon.KeyringEdit{Edit: e})
	if refused, ok := errors.AsType[*mon.Refused](err); ok {
		return refused
	}
	if err != nil {
		return fmt.Errorf("%w: %w", auth.ErrNotLeader, err)
	}
	return nil
}

func (s keyStore) MonitorKeys() map[string]*wire.Identity {
	keys := map[string]*wire.Identity{s.cfg.Name: auth.IdentityOf(s.cfg.Net)}
	for _, in := range s.Mons() {
		if in.Name == s.cfg.Name {
			continue
		}
		ctx, cancel := context.WithTimeout(s.ctx, askTimeout)
		if c, err := msgr.DialCaller(ctx, s.cfg.Net, in.Addr, s.self, nil); err == nil {
			keys[in.Name] = c.Conn().Identity()
			c.Close()
		}
		cancel()
	}
	return keys
}

func (s keyStore) PlainPeers() (peers []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, cn := range s.conns {
		if peer := cn.c.Peer(); cn.c.Identity() == nil && peer.Instance.Kind != wire.KindTool {
			peers = append(peers, peer.String())
		}
	}
	return peers
}

// leadKeys prepares the authority of a new leader. Committing a seed needs an answer from every
// monitor, and some may still be starting.
func (d *Daemon) leadKeys() error {
	for {
		err := d.keys.Lead()
		if refused, ok := errors.AsType[*mon.Refused](err); ok && refused.Errno == mon.EOPNOTSUPP {
			d.log.Warn().Err(err).Msg("cannot store the cluster's CA yet")
			if !d.sleep(askTimeout) {
				return err
			}
			continue
		}
		if err != nil && !errors.Is(err, auth.ErrNotLeader) {
			d.fatal(err)
		}
		return err
	}
}

// keyCommand takes a command that begins with "auth". Signing needs a clock and randomness, so
// these commands do not go through the core.
func (d *Daemon) keyCommand(c *msgr.Conn, f *msgr.Frame) bool {
	m, ok := f.Msg.(*wire.MonCommand)
	var words []string
	if !ok || json.Unmarshal(m.Args, &words) != nil || len(words) == 0 || words[0] != "auth" {
		return false
	}
	tid := f.Tid
	d.loop(func() {
		out, err := d.keys.Command(c.Identity(), words[1:])
		var reply wire.Message = &wire.MonCommandReply{JSON: out}
		if errors.Is(err, auth.ErrNotLeader) {
			reply = &wire.MonNotLeader{}
		} else if err != nil {
			reply = &wire.MonCommandReply{Errno: mon.EINVAL, Text: err.Error()}
		}
		_ = c.SendNow(tid, reply) // a caller whose connection broke asks again
	})
	return true
}
