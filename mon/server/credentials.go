package server

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Finalized implements auth.Monitor.
func (s keyStore) Finalized() bool { return s.fsm.now().Requires(wire.Level3) }

// Server implements auth.Monitor. The name of a revoked key may have gone to a newer server.
func (s keyStore) Server(name string) (server auth.Server, found bool) {
	state := s.fsm.now()
	if state.Servers == nil {
		return server, false
	}
	servers := state.Servers.Servers
	i := slices.IndexFunc(servers, func(o mon.Server) bool { return o.Name == name })
	if i < 0 {
		return server, false
	}
	server.Name = name
	_, server.Monitor = state.Mon.ByName(name)
	if !slices.ContainsFunc(servers[i+1:], func(o mon.Server) bool { return o.Key == servers[i].Key }) {
		server.Key = servers[i].Key
	}
	return server, true
}

// answerRemoval adds to the usual reply what has become of the credentials.
func (d *Daemon) answerRemoval(r removal) wire.Message {
	ended, err := d.remove(r)
	if err != nil {
		return d.commandReply(r.change, err)
	}
	ended.Revoked = append([]string{}, ended.Revoked...) // its absence marks an older monitor
	text, err := json.Marshal(struct {
		Done string `json:"done"`
		auth.Removal
	}{r.change.String(), ended})
	if err != nil {
		return &wire.MonCommandReply{Errno: mon.EINVAL, Text: err.Error()}
	}
	return &wire.MonCommandReply{JSON: text}
}

// checkCredentials refuses a removal that would revoke the key of its caller.
func (d *Daemon) checkCredentials(r removal) error {
	if _, whole := r.change.(*mon.ServerRemove); !whole {
		return nil
	}
	server, _ := keyStore{d}.Server(r.name)
	_, err := d.keys.PlanRemoval(r.caller, server)
	return asRefusal(err)
}

// endCredentials runs before the removal is committed, so that no failure leaves a removed server
// with a valid key.
func (d *Daemon) endCredentials(r removal) (auth.Removal, error) {
	server, found := keyStore{d}.Server(r.name)
	if _, whole := r.change.(*mon.ServerRemove); whole {
		ended, err := d.keys.RemoveServer(r.caller, server)
		return ended, asRefusal(err)
	}
	if !found {
		return auth.Removal{}, nil
	}
	return auth.Removal{}, asRefusal(d.keys.RemoveMonitor(r.name))
}

func asRefusal(err error) error {
	if err == nil || errors.Is(err, auth.ErrNotLeader) {
		return err
	}
	return &mon.Refused{Errno: mon.EPERM, Text: err.Error()}
}

// Monitors implements auth.Monitor.
func (s keyStore) Monitors() []auth.Peer {
	mons := s.Mons()
	peers := make([]auth.Peer, len(mons))
	ctx, cancel := context.WithTimeout(s.ctx, askTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i, in := range mons {
		wg.Go(func() {
			if c, err := msgr.DialCaller(ctx, s.cfg.Net, in.Addr, s.self, nil); err == nil {
				peers[i] = peerOf(c.Conn())
				c.Close()
			}
			peers[i].Name = "mon." + in.Name
		})
	}
	wg.Wait()
	return peers
}

// Peers implements auth.Monitor.
func (s keyStore) Peers() []auth.Peer {
	s.mu.Lock()
	conns := slices.Collect(maps.Values(s.conns))
	s.mu.Unlock()
	peers := make([]auth.Peer, len(conns))
	for i, cn := range conns {
		peers[i] = peerOf(cn.c)
	}
	return peers
}

func peerOf(c *msgr.Conn) auth.Peer {
	instance := c.Peer().Instance
	name, _, _ := strings.Cut(instance.String(), "/")
	if instance.Kind != wire.KindOSD {
		name = "a " + map[wire.Kind]string{wire.KindMon: "monitor", wire.KindMDS: "metadata daemon", wire.KindClient: "mount", wire.KindTool: "server or tool"}[instance.Kind]
	}
	if from := c.From(); from != nil {
		name += " on " + netaddr.Host(from.String())
	}
	return auth.Peer{Name: name, Kind: instance.Kind, Identity: c.Identity(), CA: c.CA(), Level: c.Level()}
}
