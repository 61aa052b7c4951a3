package coder

import (
	"errors"
	"hash/crc32"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// A holder that has not answered for so long counts as slow, and others are asked as well.
	slowForClientNs = second / 2
	slowForCopyNs   = 10 * second
	// After so long, a client's operation begins anew and a task gives up.
	clientPatienceNs = 10 * second
	taskPatienceNs   = 60 * second
	// maxExchanges limits the fetches of one PG. Further operations wait.
	maxExchanges = 256
)

var (
	errAgain   = errors.New("the shards cannot be read now")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Fetch gets the pieces that a view needs, and passes them to then in a later step. Pieces that
// cannot be had now are left out, so the caller tries again. It reports false if it is too busy.
func (c *Coder) Fetch(needs []object.Piece, then func([]object.Piece)) bool {
	if len(c.exchanges) >= maxExchanges {
		return false
	}
	var got []object.Piece
	left := len(needs)
	done := func() {
		if left--; left == 0 {
			then(got)
		}
	}
	arrived := func(p object.Piece) {
		if !errors.Is(p.Err, errAgain) {
			got = append(got, p)
		}
		done()
	}
	for _, p := range needs {
		m, err := c.Objects.BlockMap(p.Object)
		if err != nil || m == nil || m.Generation != p.Generation {
			c.Disk.Read(sched.Urgent, func() {}, done)
			continue
		}
		if m.Compressed() {
			c.fetchFrames(p, m, arrived)
			continue
		}
		// Whole blocks, since the holder reads no less.
		p.Off, p.End = p.Off/object.BlockBytes*object.BlockBytes, (p.End+object.BlockBytes-1)/object.BlockBytes*object.BlockBytes
		index := int(p.Off / m.ShardBytes())
		g := &gather{name: p.Object, m: m, wanted: []int{index}, off: p.Off % m.ShardBytes(), n: p.End - p.Off, use: wire.ShardForClient}
		c.gather(g, func(shards [][]byte, err error) {
			if err == nil {
				p.Data = shards[index]
			}
			if partial, ok := errors.AsType[*partialError](err); ok {
				c.salvage(p, m, partial, arrived)
				return
			}
			p.Err = err
			arrived(p)
		})
	}
	return true
}

// gather reads the same range of some shards. It decodes those that it cannot read from K others.
// If fewer have the whole range, it goes on row by row (rows.go).
type gather struct {
	name   string
	m      *blockmap.Map
	wanted []int
	off, n uint64
	use    wire.ShardUse

	c      *Coder
	x      *exchange
	calls  []*call
	shards [][]byte
	failed []bool
	gaps   []lostdata.Ranges // of the failed shards whose other bytes have arrived
	then   func([][]byte, error)
}

// sourceState is what a gather can expect of one shard, from the best to the worst.
type sourceState uint8

const (
	received sourceState = iota
	asked
	unasked
	slow
	down // and still in, so it may come back soon
	out  // down and out
	gone
)

// gather calls then in a later step, with all wanted shards or an error.
func (c *Coder) gather(g *gather, then func([][]byte, error)) {
	n := len(g.m.Shards)
	g.c, g.x, g.then = c, c.newExchange(), then
	g.calls, g.shards, g.failed = make([]*call, n), make([][]byte, n), make([]bool, n)
	g.gaps = make([]lostdata.Ranges, n)
	g.x.poll = g.poll
	g.poll()
}

// holderState is unasked, down, out or gone.
func (c *Coder) holderState(holder wire.Member) sourceState {
	switch m := c.env.Map; {
	case m.IsUp(holder):
		return unasked
	case m.StoreGone(holder):
		return gone
	case m.OSDs[holder.ID].In:
		return down
	}
	return out
}

func (g *gather) state(i int) sourceState {
	slowNs := slowForCopyNs
	if g.use == wire.ShardForClient {
		slowNs = slowForClientNs
	}
	switch s := g.c.holderState(g.m.Shards[i].Holder); {
	case g.shards[i] != nil:
		return received
	case g.failed[i]:
		return gone
	case s != unasked || g.calls[i] == nil:
		return s
	case g.c.env.Now-g.calls[i].askedAt < slowNs:
		return asked
	}
	return slow
}

// count is the number of shards whose state is no worse than the given one.
func (g *gather) count(worst sourceState) (n int) {
	for i := range g.shards {
		if g.state(i) <= worst {
			n++
		}
	}
	return n
}

func (g *gather) allWanted(worst sourceState) bool {
	return !slices.ContainsFunc(g.wanted, func(i int) bool { return g.state(i) > worst })
}

func (g *gather) enough(worst sourceState) bool {
	return g.allWanted(worst) || g.c.rules.decodes(g.count(worst), g.m.K)
}

func (g *gather) poll() {
	g.takeReplies()
	patienceNs, waitsFor := taskPatienceNs, slow
	if g.use == wire.ShardForClient {
		patienceNs, waitsFor = clientPatienceNs, down
	}
	switch {
	case g.allWanted(received) && len(g.x.calls) > 0:
		g.x.close()
		g.then(g.shards, nil)
	case g.enough(received):
		g.decode(func() error { return g.m.Code().Rebuild(g.shards, g.wanted) })
	case g.hasGaps() && !g.enough(unasked):
		g.pollRows(waitsFor, patienceNs)
	case !g.enough(out):
		g.fail(object.ErrShardsLost)
	case !g.enough(down):
		g.fail(object.ErrShardsOut)
	case !g.enough(waitsFor) || g.x.age() >= patienceNs:
		g.fail(errAgain)
	default:
		g.askMore()
	}
}

func (g *gather) takeReplies() {
	for i, k := range g.calls {
		if k == nil || k.reply == nil || g.shards[i] != nil || g.failed[i] {
			continue
		}
		whole := g.n == g.m.ShardBytes()
		if k.reply.Status == wire.ShardOK && uint64(len(k.data)) == g.n && (!whole || k.reply.CRC == g.m.Shards[i].CRC) {
			g.shards[i] = k.data
			continue
		}
		bad := badRanges(k.reply)
		g.failed[i] = true
		g.c.noteDamage(g.name, g.m.Shards[i].ID, bad, whole)
		if len(k.reply.Bad.All()) > 0 && uint64(len(k.data)) == g.n {
			g.gaps[i] = bad.Within(g.off, g.n)
		}
	}
}

func (g *gather) ask(i int) {
	if g.state(i) == unasked {
		g.calls[i] = g.c.askShard(g.x, g.name, g.m.Shards[i], g.off, g.n, g.use)
	}
}

func (g *gather) askMore() {
	for _, i := range g.wanted {
		g.ask(i)
	}
	for i := 0; i < len(g.shards) && !g.allWanted(asked) && g.count(asked) < g.m.K; i++ {
		g.ask(i)
	}
}

func (c *Coder) askShard(x *exchange, name string, s blockmap.Shard, off, n uint64, use wire.ShardUse) *call {
	return x.ask(s.Holder, nil, func(seq uint64) wire.Message {
		return &wire.ShardGet{Seq: seq, Store: s.Holder.UUID, Pool: c.Set.PG.Pool,
			Shard: wire.ShardRef{Object: name, ID: s.ID}, Off: off, Len: n, Use: use}
	})
}

// decode runs rebuild outside the core, and checks the result.
func (g *gather) decode(rebuild func() error) {
	g.x.close()
	var err error
	g.c.Disk.Read(sched.Urgent, func() {
		if err = rebuild(); err != nil || g.n != g.m.ShardBytes() {
			return
		}
		for _, i := range g.wanted {
			if crc32.Checksum(g.shards[i], castagnoli) != g.m.Shards[i].CRC { // EC1
				err = object.ErrShardsLost
			}
		}
	}, func() { g.then(g.shards, err) })
}

// fail reports a loss only if the object still names these shards. Otherwise they were deleted
// for a good reason.
func (g *gather) fail(err error) {
	g.x.close()
	g.c.Disk.Read(sched.Urgent, func() {}, func() {
		if now, _ := g.c.Objects.BlockMap(g.name); now == nil || !slices.Equal(now.Shards, g.m.Shards) {
			err = errAgain
		}
		g.then(nil, err)
	})
}

// Awaited lists the holders of an object that fetches and direct writes wait for.
func (c *Coder) Awaited(name string) (holders []wire.OSDID) {
	if m, _ := c.Objects.BlockMap(name); m != nil {
		for _, s := range m.Shards {
			if c.holderState(s.Holder) == down {
				holders = append(holders, s.Holder.ID)
			}
		}
	}
	for _, x := range c.exchanges {
		for _, k := range x.calls {
			if get, ok := k.msg.(*wire.ShardGet); ok && k.reply == nil && get.Shard.Object == name {
				holders = append(holders, k.to.ID)
			} else if put, ok := k.msg.(*wire.ShardPut); ok && k.reply == nil && put.ForClient && put.Shard.Object == name {
				holders = append(holders, k.to.ID)
			}
		}
	}
	slices.Sort(holders)
	return slices.Compact(holders)
}
