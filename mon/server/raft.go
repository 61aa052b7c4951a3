package server

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
)

// How much of raft's log is kept: maps are small, so snapshots are cheap.
const (
	snapshotAfter = 1024
	snapshotEvery = 20 * time.Second
	trailingLogs  = 256
)

// raftParts is what a raft instance holds open.
type raftParts struct {
	raft  *raft.Raft
	store *raftstore.Store
	snaps raft.SnapshotStore
	trans *witnessTransport
	peers *streams  // below trans
	port  *raftPort // below peers

	stopped     chan struct{} // closed once raft has shut down
	markStopped func()
}

// openStore opens raft's files and reports whether anything is in them.
func openStore(cfg *Config, onDamage func(error)) (p raftParts, has bool, err error) {
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	p.store, err = raftstore.Open(cfg.Dir, quiet(cfg.Log), onDamage)
	if err != nil {
		return p, false, err
	}
	p.snaps = p.store.Snapshots
	has, err = raft.HasExistingState(p.store, p.store, p.snaps)
	if err != nil {
		return p, false, fmt.Errorf("read %s: %w", cfg.Dir, err)
	}
	return p, has, nil
}

// openRaft starts raft on the opened store.
func (d *Daemon) openRaft(how beginning) error {
	cfg, p := &d.cfg, &d.parts
	logger := quiet(cfg.Log)
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(d.member)
	rc.Logger = logger
	rc.SnapshotThreshold, rc.SnapshotInterval, rc.TrailingLogs = snapshotAfter, snapshotEvery, trailingLogs
	rc.BatchApplyCh = true
	rc.NoLegacyTelemetry = true
	t := cfg.RaftTimeout
	rc.HeartbeatTimeout, rc.ElectionTimeout, rc.LeaderLeaseTimeout, rc.CommitTimeout = t, t, t/2, max(t/20, time.Millisecond)
	p.port = &raftPort{ready: make(chan struct{})}
	p.peers = &streams{Listener: p.port, net: cfg.Net, self: raftAddress(d.member, cfg.self().RaftAddr), cluster: cfg.Cluster, open: map[*greeted]struct{}{}}
	p.peers.moved = &d.moved
	p.peers.mayAccept = d.checkStream
	p.peers.mayDial = d.checkRecipient
	// One request at a time turns off Raft's pipeline. After a failed append nobody reads the pipeline's
	// replies, so a later send can block for good. The follower then gets heartbeats but no entries.
	p.trans = newWitnessTransport(raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: p.peers, MaxPool: pooledStreams, MaxRPCsInFlight: 1, Timeout: 5 * time.Second, Logger: logger}))
	p.trans.first = d.newFirstElection()
	p.trans.vetting = d.newVetting()
	p.trans.claim = d.ownClaim
	p.trans.foreign = newForeignTerms(d.askIfEstranged)
	p.trans.founder = &founderGuard{d: d}
	d.loop(func() { p.trans.vetting.run(p.trans.NetworkTransport.Consumer()) })
	if !d.has && how == bootstrap {
		var servers []raft.Server
		for _, in := range cfg.Mons {
			servers = append(servers, raft.Server{ID: raft.ServerID(in.Name), Address: raftAddress(in.Name, in.RaftAddr)})
		}
		if err := raft.BootstrapCluster(rc, p.store, p.store, p.snaps, p.trans, raft.Configuration{Servers: servers}); err != nil {
			return fmt.Errorf("make the quorum: %w", err)
		}
	}
	r, err := raft.NewRaft(rc, d.fsm, p.store, p.store, p.snaps, p.trans)
	if err != nil {
		return fmt.Errorf("start raft on %s: %w", cfg.Dir, err)
	}
	p.raft, p.stopped = r, make(chan struct{})
	p.markStopped = sync.OnceFunc(func() { close(p.stopped) })
	d.raft.Store(r)
	if err := d.loadVoters(); err != nil {
		return err
	}
	if q := d.Quorum(); len(q) != 1 || q[0].Member != d.member {
		return d.openRaftPort()
	}
	return d.checkLeaderNow() // a quorum of one has nobody to wait for
}

// endOfLog returns the last entry, which a snapshot may hold. It does not read the disk.
func (d *Daemon) endOfLog() (index, term uint64) {
	stats := d.raft.Load().Stats()
	number := func(key string) uint64 {
		n, err := strconv.ParseUint(stats[key], 10, 64)
		must.NoErr(err, "read Raft's %s", key)
		return n
	}
	if number("last_snapshot_index") > number("last_log_index") {
		return number("last_snapshot_index"), number("last_snapshot_term")
	}
	return number("last_log_index"), number("last_log_term")
}

// await replaces f.Error, which blocks forever if the request is still in one of Raft's queues when
// Raft shuts down. Such a request leaks a goroutine. After an error, f must not be used.
func (d *Daemon) await(f raft.Future) error {
	answer := make(chan error, 1)
	go func() { answer <- f.Error() }()
	select {
	case err := <-answer:
		return err
	case <-d.parts.stopped:
		return raft.ErrRaftShutdown
	}
}

func (p *raftParts) close() error {
	var err error
	if p.raft != nil {
		err = p.raft.Shutdown().Error()
		p.markStopped()
	}
	if p.trans != nil {
		err = errors.Join(err, p.trans.Close())
	}
	if p.peers != nil {
		p.peers.end()
	}
	if p.store != nil {
		if e := p.store.Close(); err == nil {
			err = e
		}
	}
	return err
}

// quiet passes raft's log on at debug level, its errors as warnings, each kind once in a
// while: what it calls an error (a vote lost, a peer gone) is ordinary life, many times a second.
func quiet(l zerolog.Logger) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: "raft", Level: hclog.Info, Output: &lines{log: l, last: map[string]time.Time{}}, DisableTime: true})
}

const repeatAfter = 30 * time.Second

type lines struct {
	log  zerolog.Logger
	last map[string]time.Time // when a kind of error was last a warning
}

// Write takes one line of hclog, which calls it under a lock.
func (w *lines) Write(b []byte) (int, error) {
	ev := w.log.Debug()
	if bytes.HasPrefix(b, []byte("[ERROR]")) {
		kind, _, _ := strings.Cut(string(b), ": ")
		if _, rest, ok := strings.Cut(string(b), "peer="); ok {
			kind, _, _ = strings.Cut(rest, " ")
		}
		if now := time.Now(); now.Sub(w.last[kind]) >= repeatAfter {
			w.last[kind] = now
			ev = w.log.Warn()
		}
	}
	ev.Msg(string(bytes.TrimSpace(b)))
	return len(b), nil
}
