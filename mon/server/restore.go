package server

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// leastRestoredIndex is more than any log reaches by counting, and is the time in September 2001.
const leastRestoredIndex = 1e15

// restoredIndex is the log index of a restored state. It is the time, to be above every index that a
// host remembers of the old quorum. The host would otherwise take the restored monitor for an old image.
// It is also far enough from an empty log that a joining monitor gets no vote before it has the snapshot.
func restoredIndex() uint64 { return uint64(max(time.Now().UnixMicro(), leastRestoredIndex)) }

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
