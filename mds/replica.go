package mds

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Replicas. A rank that was given a directory has a replica of each directory above it that is another rank's, up to the root:
//
//	/                rank 0        mds.2 has replicas of these two: where they are,
//	└ home           rank 1        and what they decide for what lies below
//	  └ anna         rank 2
//	    └ …                        these it has itself
//
// So it knows without asking where its directories are (above.go): what a rule above wants of a new one (spread.go), whether a file handle leads out
// of a mount (inside.go), and what people call it. The rank that has a directory gives the replicas, and takes them back
// before it changes what they say (publish.go).
//
// No journal has them. They are discovered one after the other on the way up, and anew when a session between two ranks begins anew.

type replica struct {
	locker.Plain
	r     *Rank
	ino   wire.Ino
	lock  [1]locker.Lock
	of    wire.Rank     // whose it is, as far as we know
	life  wire.Instance // … who was that when the replica began
	id    uint64        // 0: it has not begun
	ask   uint64        // the last question …
	asked int64         // … and when it was put
	sent  int           // how often ranks have sent us on, one after the other
	v     wire.Upper
	look  uint64 // the last look for what is needed that found it
}

// Key implements locker.Object, as do the methods below.
func (c *replica) Key() locker.Key       { return locker.Key{Shared: true, Dentry: true, Ino: c.ino} }
func (c *replica) Locks() []locker.Lock  { return c.lock[:] }
func (c *replica) Traits() locker.Traits { return locker.IsDir | locker.Replica }

// readable reports whether what it says is so.
func (c *replica) readable() bool {
	return c.id != 0 && c.life == c.r.env.Holder(c.of) && locker.Readable(&c.lock[0], 0)
}

// rule is a rule of that directory for those below; nil: none.
func (c *replica) rule(name string) []byte {
	for i := range c.v.Rules {
		if c.v.Rules[i].Key == name {
			return c.v.Rules[i].Val
		}
	}
	return nil
}

// discoverAgain is after how long a question is asked anew that nobody has answered, and what is not needed any more is let go.
const discoverAgain = 1e9

// discover sees to it that directory ino, which rank at has or had lately, and all above it, are known here.
func (r *Rank) discover(ino wire.Ino, at wire.Rank) {
	if ino == 0 || r.hasDir(ino) || r.replicas[ino] != nil {
		return // those above follow when it has begun
	}
	if at == r.cfg.Rank { // it was ours, and has gone on since; or it is, and was not used for long
		r.locator.Locate(ino, func(p subtree.Place) {
			if p.Inode != nil {
				r.heardAbove()
			} else if p.Undecided == nil && p.Rank != wire.NoRank && p.Rank != r.cfg.Rank {
				r.discover(ino, p.Rank)
			}
		})
		return
	}
	if r.replicas == nil {
		r.replicas = map[wire.Ino]*replica{}
	}
	c := &replica{r: r, ino: ino}
	c.lock[0].Init(locker.IPolicy, c)
	r.replicas[ino] = c
	r.askReplica(c, at)
}

func (r *Rank) askReplica(c *replica, at wire.Rank) {
	r.copySeq++
	c.of, c.id, c.ask, c.asked = at, 0, uint64(r.cfg.Epoch)<<32|r.copySeq, r.env.Now
	c.lock[0].BeginReplica(policyState("lock"))
	r.peers.Send(at, 0, &wire.Discover{Ino: c.ino, Ask: c.ask})
	r.lookAbove()
	r.spread.above = true
}

func policyState(name string) locker.State {
	s, _ := locker.IPolicy.Table().State(name)
	return s
}

// lookAbove: tendReplicas has something to do in a while.
func (r *Rank) lookAbove() { r.env.Timers.Advance(&r.replicasDue, r.env.Now+discoverAgain) }

// tendReplicas discovers what is above directories that have just come, and now and then looks whether all is there and needed.
func (r *Rank) tendReplicas() {
	if r.env.State != stateActive {
		return
	}
	for _, ino := range r.taken {
		if m := r.subtrees.Get(ino); m != nil && m.State == record.Imported {
			r.discover(m.Parent, m.Rank)
		}
	}
	r.taken = r.taken[:0]
	if r.env.Retiring() && r.subtrees.Len() == 0 && len(r.replicas) > 0 {
		r.env.Timers.Set(&r.replicasDue, r.env.Now) // others need not wait for us to let go
	}
	if !r.replicasDue.Due(r.env.Now) {
		return
	}
	r.env.Timers.Stop(&r.replicasDue)
	r.replicaLook++
	for _, m := range r.subtrees.Sorted() {
		if m.State == record.Imported {
			r.need(m.Parent, m.Rank)
		}
	}
	for _, ino := range slices.Sorted(maps.Keys(r.replicas)) {
		if c := r.replicas[ino]; c.look != r.replicaLook {
			if c.id != 0 {
				r.peers.Send(c.of, 0, &wire.ReplicaSays{Ino: ino, ID: c.id, Over: true})
			}
			delete(r.replicas, ino)
		}
	}
	r.heardAbove()
}

// need marks a directory of rank at, and all above it, as needed, and asks again for what has not come.
func (r *Rank) need(ino wire.Ino, at wire.Rank) {
	for ino != 0 && !r.hasDir(ino) {
		c := r.replicas[ino]
		if c == nil {
			r.discover(ino, at)
			c = r.replicas[ino]
		}
		if c == nil { // it is being found out who has it
			r.lookAbove()
			return
		}
		if at == r.cfg.Rank {
			at = c.of
		}
		if c.look == r.replicaLook {
			return
		}
		if c.look = r.replicaLook; c.id == 0 {
			if c.sent = 0; r.env.Now >= c.asked+discoverAgain {
				r.askReplica(c, at)
			}
			r.lookAbove()
			return
		}
		ino, at = c.v.Up, c.v.At
	}
}

// replicasUp asks a rank again whose session begins anew.
func (r *Rank) replicasUp(of wire.Rank) {
	for _, ino := range slices.Sorted(maps.Keys(r.replicas)) {
		if c := r.replicas[ino]; c.of == of {
			r.askReplica(c, of)
		}
	}
}

// onReplica takes the word of the rank that has the directory, or knows who has it. What is not ours to hear is answered, too: the other one
// may wait for us to let go.
func (r *Rank) onReplica(from wire.Rank, by wire.Instance, m *wire.Replica) {
	c := r.replicas[m.Ino]
	known := c != nil && c.of == from
	begins := known && m.Ask == c.ask && c.id == 0
	switch over := (&wire.ReplicaSays{Ino: m.Ino, ID: m.ID, Over: true}); {
	case m.ID == 0:
		if at := wire.Rank(m.At - 1); begins && at != wire.NoRank && at != r.cfg.Rank && c.sent < maxHops {
			c.sent++
			r.askReplica(c, at)
		}
	case m.Over:
		r.peers.Send(from, 0, over)
		if known && m.ID == c.id {
			r.askReplica(c, from)
		}
	case begins && m.Word == 0:
		r.beginReplica(c, by, m)
	case known && m.ID == c.id && m.Word != 0:
		r.hearReplica(c, m)
	default:
		r.peers.Send(from, 0, over)
	}
}

func (r *Rank) beginReplica(c *replica, by wire.Instance, m *wire.Replica) {
	if m.State != "lock" && (m.State != "sync" || m.Upper == nil) {
		r.logf(LogError, "mds.%d gives a replica of %v in state %q", c.of, c.ino, m.State)
		return
	}
	if c.id, c.sent, c.life = m.ID, 0, by; m.Upper != nil {
		c.v = *m.Upper
	}
	c.lock[0].BeginReplica(policyState(m.State))
	r.knowAbove(c)
}

func (r *Rank) hearReplica(c *replica, m *wire.Replica) {
	word := locker.Msg(m.Word)
	if word.Data() && m.Upper == nil {
		r.logf(LogError, "mds.%d says nothing of %v, which it publishes", c.of, m.Ino)
		r.refuseReplica(c)
		return
	}
	if word.Data() {
		c.v = *m.Upper
	}
	if err := r.engine.Receive(&c.lock[0], c.of, word); err != nil {
		r.logf(LogError, "mds.%d: %v", c.of, err)
		r.refuseReplica(c)
		return
	}
	r.knowAbove(c)
}

// refuseReplica has a replica begin anew of which something was said that makes no sense.
func (r *Rank) refuseReplica(c *replica) {
	r.peers.Send(c.of, 0, &wire.ReplicaSays{Ino: c.ino, ID: c.id, Over: true})
	r.askReplica(c, c.of)
}

// knowAbove goes on with what is above a directory of which something new is known.
func (r *Rank) knowAbove(c *replica) {
	if c.readable() {
		r.discover(c.v.Up, c.v.At)
	}
	r.heardAbove()
}
