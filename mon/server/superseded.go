package server

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/wire"
)

// An image from before a change of the voters can form a quorum with monitors that have missed that change,
// such as the one that was removed. Its terms and indexes may be above or below the real ones, so monitors
// compare their lineages. They take no Raft request from an estranged monitor, and a superseded one gives
// up its store. docs/internals/replication.md says what each crash and partition does to that.

var errEstranged = errors.New("this monitor has another history, with other voters")

// lineageRecord keeps the lineage in a file, since after a restart Raft applies the log only under a leader.
type lineageRecord struct {
	mu      sync.Mutex
	earlier lineage // from the file, until the applied entries have overtaken or contradicted it

	noted []milestone // those in the file; only watchVoters uses it
}

func (d *Daemon) lineagePath() string { return filepath.Join(d.cfg.Dir, raftstore.LineageFile) }

// loadLineage reads the file, or removes one that has outlived its log.
func (d *Daemon) loadLineage() error {
	if !d.has {
		return os.RemoveAll(d.lineagePath())
	}
	stored, err := readLineage(d.lineagePath())
	d.past.earlier, d.past.noted = stored, stored.Milestones
	return err
}

// readLineage returns an empty lineage if there is no file, and with an error.
func readLineage(path string) (stored lineage, _ error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return lineage{}, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &stored)
	}
	if err != nil {
		return lineage{}, fmt.Errorf("%s: %w", path, err)
	}
	return stored, nil
}

// lineage is the longest that this monitor knows to be committed. It does not read the disk.
func (d *Daemon) lineage() lineage {
	d.past.mu.Lock()
	defer d.past.mu.Unlock()
	applied := d.fsm.appliedLineage()
	if applied.End < d.past.earlier.End && !applied.forkedFrom(d.past.earlier) {
		return d.past.earlier
	}
	d.past.earlier = lineage{}
	return applied
}

// noteLineage writes the file if there is a new milestone.
func (d *Daemon) noteLineage() error {
	l := d.lineage()
	if slices.Equal(l.Milestones, d.past.noted) {
		return nil
	}
	b, err := json.Marshal(l)
	if err == nil {
		err = atomicfile.Write(d.lineagePath(), b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("note the lineage of the log: %w", err)
	}
	d.past.noted = l.Milestones
	return nil
}

// claim is what a leader or a candidate says of its log in each request. It takes the place of the field in
// which Raft repeats the sender's address. No release reads that field, since the header has the address too.
type claim struct {
	_msgpack struct{} `msgpack:",as_array"`
	Last     uint64   // the end of the log, which may not be committed
	Lineage  lineage
}

// claimPrefix begins no address.
var claimPrefix = []byte{0}

// ownClaim returns nil while Raft is starting.
func (d *Daemon) ownClaim() []byte {
	r := d.raft.Load()
	if r == nil {
		return nil
	}
	return slices.Concat(claimPrefix, encodeRecord(&claim{Lineage: d.lineage(), Last: r.LastIndex()}))
}

// checkClaim fails if the sender of a request must not lead this monitor, or have its vote. A second quorum
// that has not committed anything yet shows by its short log, since a rightful leader has all that is committed.
func (d *Daemon) checkClaim(field []byte) error {
	encoded, claims := bytes.CutPrefix(field, claimPrefix)
	if !claims {
		return nil
	}
	var c claim
	if err := wire.Unmarshal(encoded, &c); err != nil {
		return err
	}
	if own := d.lineage(); own.estrangedFrom(c.Lineage) || c.Last < own.End && own.changedVotersWithout(c.Lineage) {
		return errEstranged
	}
	return nil
}

// lineageOf returns an empty lineage in place of one that cannot be read.
func (d *Daemon) lineageOf(s *wire.MonStanding) lineage {
	l, err := lineageIn(s)
	if err != nil {
		d.log.Warn().Err(err).Msg("cannot compare the histories of two monitors")
	}
	return l
}

// estranged reports whether the monitor that has answered is of another cluster than this one by now.
func (d *Daemon) estranged(s *wire.MonStanding) bool {
	return d.lineage().estrangedFrom(d.lineageOf(s))
}

// askIfEstranged greets a member, and may wait for askTimeout.
func (d *Daemon) askIfEstranged(member string) (estranged, answered bool) {
	var addrs []string
	for _, in := range d.others() {
		if in.Name == nameOf(member) {
			addrs = append(addrs, in.Addr)
		}
	}
	for _, s := range d.helloAll(addrs) {
		if s.Member == member {
			return d.estranged(s), true
		}
	}
	return false, false
}

// checkSuperseded ends one of several voters if s is of a leader whose history supersedes its own. It does not wait.
func (d *Daemon) checkSuperseded(addr string, s *wire.MonStanding) {
	if !s.Leads || votersIn(d.Quorum()) < 2 {
		return
	}
	if theirs := d.lineageOf(s); theirs.supersedes(d.lineage()) {
		d.giveUpUnless(raftstore.StaleMark{Witness: addr, Superseded: true}, func() bool { return d.isCopy(s.Members, theirs) })
	}
}

// giveUpUnless marks the store and ends the monitor, unless the witness turns out to be a copy. It does not wait.
func (d *Daemon) giveUpUnless(mark raftstore.StaleMark, isCopy func() bool) {
	if d.stale.Load() || d.judging.Swap(true) {
		return
	}
	d.loop(func() {
		defer d.judging.Store(false)
		if isCopy() || d.stale.Swap(true) {
			return
		}
		// Its OSDs stay usable. They may have the only current copies, and refuse a map of another history themselves.
		d.giveUpStore(mark, 0)
	})
}

// isCopy reports whether half of the members of another quorum run here too, and lack its history.
// That quorum then consists of copies of this cluster's servers, and must not end the originals.
func (d *Daemon) isCopy(members []string, theirs lineage) bool {
	here := map[string]bool{d.member: true}
	for _, s := range d.helloAll(d.contacts()) {
		if d.lineageOf(s).forkedFrom(theirs) {
			here[s.Member] = true
		}
	}
	twice := slices.DeleteFunc(slices.Clone(members), func(m string) bool { return !here[m] })
	return 2*len(twice) >= len(members)
}
