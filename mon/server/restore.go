package server

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// leastRestoredIndex is more than any log reaches by counting, and is the time in September 2001.
const leastRestoredIndex = 1e15

// restoredIndex is the log index of a restored state. It is the time, to be above every index that a
// host remembers of the old quorum. The host would otherwise take the restored monitor for an old image.
// It is also far enough from an empty log that a joining monitor gets no vote before it has the snapshot.
func restoredIndex() uint64 { return uint64(max(time.Now().UnixMicro(), leastRestoredIndex)) }

// A store from before a restore never joins the restored quorum. Its terms and offices are those of another
// log, and would show a restored sole voter to be stale. It is refilled under a new identity instead.

// restoredAfter reports whether w is of a restored log, which has begun after the log of this member ended.
// A restore begins the list of offices anew, which tells one restore from an earlier one.
func (w witnessed) restoredAfter(member string, last uint64) bool {
	begun := uint64(leastRestoredIndex)
	if len(w.offices) > 0 {
		begun = max(begun, w.offices[0].Index)
	}
	return w.index >= begun && last > 0 && last < begun && !slices.Contains(w.members, member)
}

// checkNotFromBeforeRestore is the leader's side. A release before 0.7.0 has no offices, and would not refill
// its store, so it is admitted.
func (d *Daemon) checkNotFromBeforeRestore(m *wire.MonJoin) error {
	own := witnessedIn(d.addr, d.standing())
	if own.index < leastRestoredIndex {
		return nil
	}
	switch s, err := d.hello(m.Addr); {
	case err != nil:
		return fmt.Errorf("mon.%s cannot greet %s: %w", d.cfg.Name, m.Addr, err)
	case s.Member != m.Member:
		return fmt.Errorf("%q answers at %s, and not %s", s.Member, m.Addr, m.Member)
	case s.Voters != nil && own.restoredAfter(s.Member, s.Index):
		return errors.New("this store is from before `capstan mon restore`: it is refilled once an OSD runs under the restored monitor")
	}
	return nil
}

// checkRestoredSince ends this monitor if s is of the leader of a later restore. One that is only tried out
// has no OSDs, or runs beside the monitor that it would replace. It does not wait.
func (d *Daemon) checkRestoredSince(addr string, s *wire.MonStanding) {
	if !s.Leads || !s.HasOSDs || !witnessedIn(addr, s).restoredAfter(d.member, d.raft.Load().LastIndex()) {
		return
	}
	d.giveUpUnless(raftstore.StaleMark{Witness: addr, Restored: true}, func() bool {
		for _, other := range d.helloAll(d.contacts()) {
			if other.Name == s.Name && other.Member != s.Member {
				return true
			}
		}
		return s.Name == d.cfg.Name
	})
}

// Restore creates the store dir, in which the named monitor holds state and is the only voter. It
// has a new identity, so that no survivor of the old quorum can take it for a member. The other
// monitors of the MonMap join it from empty directories.
func Restore(dir, name string, state mon.State) error {
	info, ok := state.Mon.ByName(name)
	if !ok {
		return fmt.Errorf("the state has no mon.%s", name)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) > 0 { // an encrypted one is made beforehand
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
	}
	d := &Daemon{cfg: Config{Dir: dir, Name: name, Instance: wire.Instance{Nonce: uint64(time.Now().UnixNano())}}}
	if err := d.newMember(); err != nil {
		return err
	}
	parts, _, err := openStore(&d.cfg, d.fatal)
	if err != nil {
		return err
	}
	addr, transport := raft.NewInmemTransport(raftAddress(d.member, info.RaftAddr))
	quorum := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(d.member), Address: addr}}}
	sink, err := parts.snaps.Create(raft.SnapshotVersionMax, restoredIndex(), 1, quorum, 1, transport)
	if err == nil {
		err = snapshot{state: state}.Persist(sink)
	}
	return errors.Join(err, parts.close())
}
