package client

import (
	"context"
	"slices"
	"sync"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/client/internal/ticket"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// ClusterConfig of NewCluster.
type ClusterConfig struct {
	Net     msgr.Network
	Maps    *monc.Client
	Cluster wire.UUID
	Log     zerolog.Logger
	// SpreadReads is objecter.Config's.
	SpreadReads uint64
}

// NewCluster is a Cluster over the network: the rank's address from the FSMap, objects
// through an objecter of the instance's own.
func NewCluster(cfg ClusterConfig) Cluster {
	m := &netCluster{cfg: cfg, changed: make(chan struct{})}
	cfg.Maps.OnMaps(func(osds *clustermap.OSDMap, fs *clustermap.FSMap) {
		m.mu.Lock()
		defer m.mu.Unlock()
		otherHistory := osds != nil && m.osds != nil && osds.Diverges(m.osds)
		m.osds = osds
		if fs != nil && (m.fs == nil || fs.Epoch > m.fs.Epoch || otherHistory) {
			m.fs = fs
			close(m.changed)
			m.changed = make(chan struct{})
		}
	})
	return m
}

type netCluster struct {
	cfg     ClusterConfig
	mu      sync.Mutex
	osds    *clustermap.OSDMap
	fs      *clustermap.FSMap
	changed chan struct{}
}

func (m *netCluster) Rank(n wire.Rank) (string, wire.Instance, clustermap.RankState) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fs == nil || !m.fs.Wanted(n) {
		return "", wire.Instance{}, clustermap.RankNone
	}
	r := m.fs.Ranks[n]
	return r.Daemon.Addr, r.Daemon.Instance, r.State
}

func (m *netCluster) dataPoolNames() (names []string) {
	fs := m.cfg.Maps.FSMap()
	for id, pool := range m.cfg.Maps.OSDMap().Pools {
		if fs.IsDataPool(id) {
			names = append(names, pool.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (m *netCluster) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

func (m *netCluster) Dial(ctx context.Context, addr string, self wire.Instance, r Receiver) (Link, error) {
	ctx, cancel := m.cfg.Maps.WhileRankAt(ctx, addr)
	defer cancel()
	// A deletion must not arrive after the process has died with the copy that preceded it.
	options := msgr.Options{Log: m.cfg.Log, DiscardAtDeath: true}
	c, err := msgr.DialSession(ctx, m.cfg.Net, addr, msgr.Peer{Instance: self, Cluster: m.cfg.Cluster}, &frames{r: r}, options)
	if err != nil {
		return nil, err
	}
	return netLink{c}, nil
}

func (m *netCluster) Objects(self wire.Instance) Objects {
	return netObjects{o: objecter.New(objecter.Config{
		Net: m.cfg.Net, Maps: m.cfg.Maps, Log: m.cfg.Log,
		Self:        msgr.Peer{Instance: self, Cluster: m.cfg.Cluster},
		SpreadReads: m.cfg.SpreadReads,
	})}
}

// frames turns msgr's batches into messages. Its buffer is the reader's own.
type frames struct {
	r   Receiver
	buf []wire.Message
}

func (f *frames) Frames(_ *msgr.Conn, batch []msgr.Frame) {
	f.buf = f.buf[:0]
	for i := range batch {
		f.buf = append(f.buf, batch[i].Msg)
	}
	f.r.Messages(f.buf)
	clear(f.buf)
}

func (f *frames) Closed(_ *msgr.Conn, err error) { f.r.Closed(err) }

type netLink struct{ c *msgr.Session }

func (l netLink) Send(tid uint64, m wire.Message) error { return l.c.Send(tid, m) }
func (l netLink) Flush()                                { l.c.Flush() }
func (l netLink) Peer() wire.Instance                   { return l.c.Peer().Instance }
func (l netLink) Level() wire.Level                     { return l.c.Level() }
func (l netLink) Close()                                { l.c.Close() }

type netObjects struct {
	o       *objecter.Objecter
	tickets *ticket.Cache
	files   *snapio.Files
}

func (n netObjects) Close() { n.o.Close() }

func (n netObjects) Open(max int) []objecter.OpenOp { return n.o.Open(max) }
func (n netObjects) Stats() objecter.Stats          { return n.o.Stats() }

func (n netObjects) Waiting(about func(wire.ObjectID) bool) (wire.PGID, bool) {
	return n.o.Waiting(about)
}

func (n netObjects) Submit(obj wire.ObjectID, ops []wire.ObjOp, barrier wire.Epoch, done ObjDone) {
	n.submit(obj, ops, objecter.Options{Barrier: barrier}, done)
}

func (n netObjects) SubmitGranted(obj wire.ObjectID, ops []wire.ObjOp, barrier wire.Epoch, done ObjDone) {
	n.submit(obj, ops, objecter.Options{Barrier: barrier, Granted: true}, done)
}

func (n netObjects) submit(obj wire.ObjectID, ops []wire.ObjOp, opt objecter.Options, done ObjDone) {
	n.files.Submit(n.o, obj, ops, n.tickets.Options(obj, opt), func(r objecter.Result, err error) { done(r.Errno, r.Ops, err) })
}

func (n netObjects) Space(obj wire.ObjectID, bytes, want uint64) (objecter.SpaceState, <-chan struct{}) {
	return n.o.Space(obj, bytes, want)
}

func (n netObjects) Charge(c *objecter.Claim, obj wire.ObjectID, bytes uint64) {
	n.o.Charge(c, obj, bytes)
}
func (n netObjects) Release(c *objecter.Claim) { n.o.Release(c) }

var _ objio.Granter = netObjects{}
