package clienttest

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Validity is that of a session. Nothing renews it.
const Validity = time.Minute

// Ranks are all active. They open and reconnect sessions, and keep every other message for the test.
type Ranks struct {
	Opened wire.SessionOpened // what the next new session inherits

	mu         sync.Mutex
	holder     wire.Instance
	changed    chan struct{}
	links      map[wire.Rank]*link
	received   []wire.Message
	receivedBy map[wire.Message]wire.Rank
}

func (n *Ranks) Rank(r wire.Rank) (string, wire.Instance, clustermap.RankState) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strconv.Itoa(int(r)), n.holder, clustermap.RankActive
}

func (n *Ranks) Changed() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

func (n *Ranks) Dial(_ context.Context, addr string, _ wire.Instance, r session.Receiver) (session.Link, error) {
	rank, err := strconv.Atoi(addr)
	n.mu.Lock()
	defer n.mu.Unlock()
	l := &link{ranks: n, rank: wire.Rank(rank), peer: n.holder, receiver: r}
	n.links[l.rank] = l
	return l, err
}

// Failover gives every rank to another daemon.
func (n *Ranks) Failover() {
	n.mu.Lock()
	close(n.changed)
	n.holder.Num, n.changed = n.holder.Num+1, make(chan struct{})
	n.mu.Unlock()
	synctest.Wait()
}

// Deliver passes messages of a rank to the client.
func (n *Ranks) Deliver(rank wire.Rank, batch ...wire.Message) {
	n.links[rank].receiver.Messages(batch)
	synctest.Wait()
}

// RankOf returns the one that has received m.
func (n *Ranks) RankOf(m wire.Message) wire.Rank { return n.receivedBy[m] }

// Reply answers a request.
func (n *Ranks) Reply(r *wire.Request, m wire.Reply) {
	m.Tid = r.Tid
	n.Deliver(n.RankOf(r), &m)
}

// Refuse answers it with an error.
func (n *Ranks) Refuse(r *wire.Request, errno syscall.Errno) {
	n.Reply(r, wire.Reply{Errno: uint32(errno)})
}

// Sent takes the messages of a type that the ranks have received.
func Sent[M wire.Message](w *World) (all []M) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.received = slices.DeleteFunc(w.received, func(m wire.Message) bool {
		if m, ok := m.(M); ok {
			all = append(all, m)
			return true
		}
		return false
	})
	return all
}

// One is Sent for exactly one message.
func One[M wire.Message](w *World) M {
	all := Sent[M](w)
	w.Helper()
	if len(all) != 1 {
		w.Fatalf("the ranks got %d messages of type %T, want 1", len(all), all)
	}
	return all[0]
}

// None asserts that there is none.
func None[M wire.Message](w *World) {
	w.Helper()
	for _, m := range Sent[M](w) {
		w.Fatalf("the ranks got %T%+v", m, m)
	}
}

// Asked takes the only request that the ranks have received.
func (w *World) Asked(want wire.Op) *wire.Request {
	w.Helper()
	return w.AskedAll(want)[0]
}

// AskedAll takes all requests, and asserts their operations.
func (w *World) AskedAll(want ...wire.Op) []*wire.Request {
	all := Sent[*wire.Request](w)
	w.Helper()
	if !slices.EqualFunc(all, want, func(r *wire.Request, op wire.Op) bool { return r.Op == op }) {
		var got []string
		for _, r := range all {
			got = append(got, r.Op.String())
		}
		w.Fatalf("the ranks were asked [%s], want %v", strings.Join(got, " "), want)
	}
	return all
}

type link struct {
	ranks    *Ranks
	rank     wire.Rank
	peer     wire.Instance
	receiver session.Receiver
}

func (l *link) Flush()              {}
func (l *link) Close()              {}
func (l *link) Peer() wire.Instance { return l.peer }
func (l *link) Level() wire.Level   { return wire.CurrentLevel }

func (l *link) Send(_ uint64, m wire.Message) error {
	n := l.ranks
	n.mu.Lock()
	defer n.mu.Unlock()
	n.received, n.receivedBy[m] = append(n.received, m), l.rank
	if _, opens := m.(*wire.SessionOpen); opens {
		opened := n.Opened
		opened.RankInstance, opened.ValidityMs, opened.KernelMs = l.peer, uint32(Validity.Milliseconds()), 10_000
		go l.receiver.Messages([]wire.Message{&opened})
	} else if r, ok := m.(*wire.Reconnect); ok && r.Last {
		go l.receiver.Messages([]wire.Message{&wire.Reconnected{Known: true, RankInstance: l.peer}})
	}
	return nil
}

// sessionCache stands in for package recovery while no session is lost.
type sessionCache struct {
	session.Cache
	w *World
}

func (sessionCache) Dialing(*op.Op)                               {}
func (sessionCache) Opened(*session.Session, *wire.SessionOpened) {}
func (sessionCache) Wake(bool)                                    {}
func (c sessionCache) Flushed(o *op.Op, u *wire.CapUpdate)        { c.w.Caps.Flushed(o, u) }

func (c sessionCache) Message(o *op.Op, s *session.Session, m wire.Message) {
	c.w.Caps.OnCap(o, s, m.(*wire.CapGrant))
}

// attrReplies stands in for package reply. It applies only the target of a reply.
type attrReplies struct{ inodes *inode.Table }

func (attrReplies) Settled(*op.Op, *request.Call, uint32) {}
func (attrReplies) Replayed(*op.Op, *request.Call)        {}

func (a attrReplies) Answered(o *op.Op, cl *request.Call, m *wire.Reply) {
	cl.Reply = m
	if m.Target != nil {
		cl.Target = a.inodes.LockBy(o, a.inodes.Ensure, m.Target.Ino)
		apply(cl.Target, m.Target)
		cl.Target.Ref()
	}
	if cl.OnReply != nil {
		cl.OnReply(a.inodes.Lock(o, cl.Req.Ino))
	}
	close(cl.Done)
}
