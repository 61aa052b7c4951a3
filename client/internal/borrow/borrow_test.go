package borrow_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client/internal/borrow"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

const capID, seq, file = 900, 1<<32 + 5, 10

// scene is a client with a confirmed loan of rank 0, whose replica is rank 1.
type scene struct {
	*ct.World
	loans *borrow.Loans
}

func run(t *testing.T, test func(scene)) {
	ct.Run(t, func(w *ct.World) {
		w.AddReplies()
		s := scene{w, &borrow.Loans{Caps: w.Caps}}
		w.Requests.Read = s.loans.Read
		w.Alone(func(*op.Op) {
			s.loans.OnOffer(w.Root.At, &wire.LoanOffer{CapID: capID, Seq: seq, Replica: 1, MaxCaps: 2})
		})
		s.asksAuthority(s.lookup())
		test(s)
	})
}

func (s scene) lookup() *ct.Operation {
	return s.Go(s.Root, func(o *op.Op) error {
		return s.Requests.Run(o, &wire.Request{Op: wire.OpLookup, Ino: wire.RootIno, Name: "f"})
	})
}

func (s scene) asksAuthority(lookup *ct.Operation) {
	s.Helper()
	s.Refuse(s.Asked(wire.OpLookup), syscall.ENOENT)
	lookup.Ends(syscall.ENOENT)
}

func found(ino wire.Ino) wire.Reply {
	return wire.Reply{ReplicaSeq: seq, End: true, Entries: []wire.DirEntry{{Name: "f", Ino: ino, Stat: ct.Stat(ino, ct.Reader)}}}
}

func (s scene) notice(m wire.LoanNotice) { s.Alone(func(*op.Op) { s.loans.OnNotice(s.Root.At, &m) }) }

func TestTheAuthorityHearsOfBorrowedCapsOnlyWithTheReturn(t *testing.T) {
	run(t, func(s scene) {
		for _, ino := range []wire.Ino{file, file + 1} {
			lookup := s.lookup()
			s.Reply(s.Asked(wire.OpReadReplica), found(ino))
			lookup.Ends(nil)
		}
		kept := s.Inodes.Get(file)
		ct.Equal(s, "readable", kept.Holds(ct.Reader), true)
		s.Alone(func(*op.Op) {
			s.Caps.Update(kept)
			s.Caps.Surrender(s.Inodes.Get(file + 1))
		})
		ct.None[*wire.CapUpdate](s.World)
		ct.None[*wire.CapRelease](s.World)

		s.With(nil, func(o *op.Op) { s.loans.Tick(o, s.Env.Now()) })
		ct.Equal(s, "return", ct.One[*wire.LoanReturn](s.World), &wire.LoanReturn{Inos: []wire.Ino{file}, Last: true})
		s.Alone(func(*op.Op) { s.Caps.Update(kept) })
		ct.Equal(s, "cap id", ct.One[*wire.CapUpdate](s.World).CapID, capID)
	})
}

func TestAReplyThatMayBeOutdatedIsDropped(t *testing.T) {
	for name, meanwhile := range map[string]func(scene, *wire.Reply){
		"withdrawal":     func(s scene, _ *wire.Reply) { s.notice(wire.LoanNotice{Seq: seq + 1}) },
		"recall":         func(s scene, _ *wire.Reply) { s.notice(wire.LoanNotice{Seq: seq, Recall: true}) },
		"another daemon": func(_ scene, m *wire.Reply) { m.ReplicaSeq += 1 << 32 },
		"released cap": func(s scene, _ *wire.Reply) {
			in := s.File(file, ct.Sole)
			s.Alone(func(*op.Op) { s.Caps.Release(in) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(s scene) {
				lookup, reply := s.lookup(), found(file)
				read := s.Asked(wire.OpReadReplica)
				meanwhile(s, &reply)
				s.Reply(read, reply)
				s.asksAuthority(lookup)
			})
		})
	}
}

func TestOnlyTheZonesOfALoanAreBorrowed(t *testing.T) {
	const zone = 77
	run(t, func(s scene) {
		s.notice(wire.LoanNotice{Seq: seq, Recall: true})
		ct.One[*wire.LoanReturn](s.World)
		s.Alone(func(*op.Op) {
			s.loans.OnOffer(s.Root.At, &wire.LoanOffer{CapID: capID + 1, Seq: seq, Replica: 1, MaxCaps: 2, Zoned: true})
		})
		s.asksAuthority(s.lookup())
		reply := found(file)
		reply.Entries[0].Stat.Cap.ID = zone

		lookup := s.lookup()
		s.Reply(s.Asked(wire.OpReadReplica), reply)
		s.asksAuthority(lookup)

		s.notice(wire.LoanNotice{Seq: seq, Zone: zone})
		lookup = s.lookup()
		s.Reply(s.Asked(wire.OpReadReplica), reply)
		lookup.Ends(nil)
		ct.Equal(s, "borrowed", s.Inodes.Get(file).Borrowed(), true)
	})
}

func TestASilentReplicaDelaysOneLookup(t *testing.T) {
	run(t, func(s scene) {
		lookup := s.lookup()
		late := s.Asked(wire.OpReadReplica)
		s.Pass(2 * time.Second)
		s.asksAuthority(lookup)
		s.Reply(late, found(file))
		ct.Equal(s, "the late reply is ignored", s.Inodes.Get(file) == nil, true)
		s.asksAuthority(s.lookup())
	})
}
