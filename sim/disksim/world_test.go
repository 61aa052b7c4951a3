package disksim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

const (
	ms     = int64(1e6)
	second = int64(1e9)

	pool      = 1
	latencyNs = ms / 20
	readBytes = 110_000 // of each client read
)

var preloaded = wire.Version{Interval: 1, N: 1}

// content stands for the data of every copy, so that copies on their way take no memory.
var content = fill(make([]byte, 4<<20))

// scratch takes the bytes of clients' reads, which nothing looks at.
var scratch = make([]byte, readBytes)

// site describes a cluster.
type site struct {
	device
	osds, pgs   int
	objects     int // in each PG
	objectBytes uint64
	netByteNs   float64 // of each OSD's incoming link
	readsPerOSD float64 // by clients, in a second
}

type world struct {
	site
	t     *testing.T
	rng   *rand.Rand
	now   int64
	queue agenda.Agenda[func()]
	m     *clustermap.OSDMap
	up    map[wire.PGID][]wire.OSDID
	nodes []*node
	names map[wire.PGID][]string

	firstRead int
	tid       wire.Tid
	sentAt    map[wire.Tid]int64
	latencies []int64

	longestQueueNs int64 // of any link
}

type node struct {
	w       *world
	id      wire.OSDID
	core    *osd.OSD
	store   *sizeStore
	disk    disk
	written uint64
	linkAt  int64 // when its incoming link is free
}

func member(id wire.OSDID) clustermap.Member {
	return clustermap.Member{ID: id, UUID: wire.UUID{byte(id), 1, byte(id >> 8)}}
}

func instance(id wire.OSDID) wire.Instance {
	return wire.Instance{Kind: wire.KindOSD, Num: uint32(id), Nonce: 1}
}

// newWorld starts a full cluster, and one more OSD that is empty. The OSDs lead the PGs in turn.
func newWorld(t *testing.T, s site) *world {
	rng := rand.New(rand.NewPCG(3, 4))
	placement := make([][]wire.OSDID, s.pgs)
	for num := range placement {
		for _, step := range append([]int{-1}, rng.Perm(s.osds - 1)[:2]...) {
			placement[num] = append(placement[num], wire.OSDID((num+1+step)%s.osds))
		}
	}
	return newPlacedWorld(t, s, placement, 0)
}

// newPlacedWorld is newWorld with the members of each PG, its primary first. Clients read the PGs
// from firstRead on.
func newPlacedWorld(t *testing.T, s site, placement [][]wire.OSDID, firstRead int) *world {
	w := &world{site: s, t: t, firstRead: firstRead, rng: rand.New(rand.NewPCG(1, 2)), up: map[wire.PGID][]wire.OSDID{},
		names: map[wire.PGID][]string{}, sentAt: map[wire.Tid]int64{}}
	w.m = &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{}, PGs: map[wire.PGID]clustermap.PGConfig{},
		Pools: map[uint32]clustermap.Pool{pool: {ID: pool, Size: 3, MinSize: 2, PGNum: uint32(s.pgs)}}}
	for id := range wire.OSDID(s.osds + 1) {
		w.addNode(id)
	}
	for i, left := 0, s.objects*s.pgs; left > 0; i++ {
		name := fmt.Sprintf("%08x", i)
		if pg := osd.Place(pool, name, uint32(s.pgs)); len(w.names[pg]) < s.objects {
			w.names[pg], left = append(w.names[pg], name), left-1
		}
	}
	for num := range s.pgs {
		pg := wire.PGID{Pool: pool, Num: uint32(num)}
		cfg := clustermap.PGConfig{Interval: 1, Primary: placement[num][0]}
		for _, id := range placement[num] {
			w.up[pg], cfg.InSync = append(w.up[pg], id), append(cfg.InSync, member(id))
			w.nodes[id].store.preload(pg)
		}
		w.m.PGs[pg] = cfg
	}
	for _, n := range w.nodes {
		n.start()
	}
	w.publish()
	w.run(second)
	if s.readsPerOSD > 0 {
		w.read()
	}
	return w
}

func (w *world) addNode(id wire.OSDID) {
	n := &node{w: w, id: id, disk: disk{device: w.device, freeAt: make([]int64, w.channels)}}
	n.store = &sizeStore{MemStore: osd.NewMemStore(member(id).UUID), n: n, names: map[wire.PGID][]string{}}
	w.nodes = append(w.nodes, n)
	w.m.OSDs[id] = clustermap.OSD{ID: id, UUID: member(id).UUID, Instance: instance(id), Up: true}
}

func (n *node) start() {
	w, id := n.w, n.id
	n.core = osd.New(osd.Config{ID: id, Instance: instance(id), StrayNs: 1, CodeAfterNs: 1,
		UpSet:  func(_ *clustermap.OSDMap, pg wire.PGID) []wire.OSDID { return w.up[pg] },
		Stored: func(pg wire.PGID, seq uint64, _ error) { n.step(&osd.Event{Kind: osd.EvStored, PG: pg, Seq: seq}) },
	}, n.store, 0)
	var tick func()
	tick = func() {
		n.step(&osd.Event{Kind: osd.EvTick})
		w.at(w.now+100*ms, tick)
	}
	w.at(w.rng.Int64N(100*ms), tick)
}

func (w *world) at(t int64, f func()) { w.queue.Add(t, f) }

func (w *world) run(d int64) {
	end := w.now + d
	for w.queue.Next() <= end {
		var f func()
		w.now, f = w.queue.Take()
		f()
	}
	w.now = end
}

// until runs until done, and returns how long that took.
func (w *world) until(done func() bool) int64 {
	began := w.now
	for !done() {
		w.run(10 * ms)
		if w.now-began > 3600*second {
			w.t.Fatal("not finished after an hour")
		}
	}
	return w.now - began
}

// publish gives all OSDs the next map.
func (w *world) publish() {
	w.m.Epoch++
	m := *w.m
	m.PGs, m.OSDs, m.Pools = maps.Clone(m.PGs), maps.Clone(m.OSDs), maps.Clone(m.Pools)
	for _, n := range w.nodes {
		w.at(w.now+ms, func() { n.step(&osd.Event{Kind: osd.EvMap, Map: &m}) })
	}
}

// read sends a client's read of a random object, and schedules the next one.
func (w *world) read() {
	pg := wire.PGID{Pool: pool, Num: uint32(w.firstRead + w.rng.IntN(w.pgs-w.firstRead))}
	w.tid++
	w.sentAt[w.tid] = w.now
	op := &wire.OSDOp{PG: pg, Object: w.names[pg][w.rng.IntN(len(w.names[pg]))],
		Ops: []wire.ObjOp{{Kind: wire.ObjRead, Len: readBytes}}}
	w.nodes[w.m.PGs[pg].Primary].step(&osd.Event{Kind: osd.EvOp, Conn: 1, Tid: w.tid, Msg: op})
	w.at(w.now+int64(w.rng.ExpFloat64()*1e9/w.readsPerOSD/float64(w.osds)), w.read)
}

// p99 is the 99th percentile of the reads since the last call.
func (w *world) p99() int64 {
	all := w.latencies
	w.latencies = nil
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[len(all)*99/100]
}

func (n *node) step(ev *osd.Event) {
	w := n.w
	ev.Now = w.now
	n.core.Step(ev)
	e := n.core.Flush()
	for _, s := range e.Sends {
		n.send(s)
	}
	for _, r := range e.Replies {
		w.latencies = append(w.latencies, w.now-w.sentAt[r.Tid])
		delete(w.sentAt, r.Tid)
	}
	for _, f := range e.Fetches {
		n.fetch(f)
	}
	for _, p := range e.Proposals {
		if w.m.PGs[p.PG].Interval == p.Expected {
			w.m.PGs[p.PG] = clustermap.PGConfig{Interval: p.Expected + 1, Primary: p.Primary, InSync: p.InSync, Learners: p.Learners}
			w.publish()
		}
	}
	n.core.Done()
}

func (n *node) send(s osd.Send) {
	w, to := n.w, n.w.nodes[s.To]
	arrives := w.now
	var data []byte
	if _, entries := s.Msg.(*wire.Repl); entries {
		data = slices.Concat(s.Data...)
	} else if len(s.Data) > 0 { // copies and shards queue on the receiver's link
		data = content[:len(s.Data[0])]
		to.linkAt = max(to.linkAt, w.now) + int64(float64(len(data))*w.netByteNs)
		arrives, w.longestQueueNs = to.linkAt, max(w.longestQueueNs, to.linkAt-w.now)
	}
	w.at(arrives+latencyNs, func() { to.step(&osd.Event{Kind: osd.EvPeer, From: instance(n.id), Msg: s.Msg, Data: data}) })
}

// fetch makes the disk requests of a read or a job, one after the other.
func (n *node) fetch(f osd.Fetch) {
	n.store.outside, n.store.requests = true, nil
	if _, _, err := f.Read[0].Fetch(func(size int) []byte { return scratch[:size] }); err != nil {
		n.w.t.Fatal(err)
	}
	n.store.outside = false
	requests := n.store.requests
	var next func()
	next = func() {
		if len(requests) == 0 {
			n.step(&osd.Event{Kind: osd.EvFetched, Seq: f.ID})
			return
		}
		n.w.at(n.disk.serve(n.w.now, requests[0]), next)
		requests = requests[1:]
	}
	n.w.at(n.w.now, next)
}
