package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/capstan-fs/capstan/internal/base/atomicfile"
	"github.com/capstan-fs/capstan/internal/base/raftstore"
	"github.com/capstan-fs/capstan/wire"
)

// An image of a sole voter uses the same terms and indexes again as the cluster that it was taken from.
// So a sole voter gives each of its terms of office a random identity before it serves, and the monitors
// that join copy the list. An office that only the image has is one of a second cluster.

// maxOffices limits the list. The oldest are dropped.
const maxOffices = 256

// officeList is never changed in place. The oldest office comes first.
type officeList []wire.MonOffice

// firstUnknownTo returns the office after the last one that both lists have.
func (l officeList) firstUnknownTo(other officeList) (_ wire.MonOffice, found bool) {
	shared := len(l)
	for shared > 0 && !slices.Contains(other, l[shared-1]) {
		shared--
	}
	if shared == len(l) {
		return wire.MonOffice{}, false
	}
	return l[shared], true
}

// overlaps reports whether both lists have some office.
func (l officeList) overlaps(other officeList) bool {
	return slices.ContainsFunc(l, func(own wire.MonOffice) bool { return slices.Contains(other, own) })
}

// contradicts reports whether another log, which ends with this index and term, is of another history.
// An office that a list lacks proves nothing, since older releases keep none.
func (l officeList) contradicts(other officeList, index, term uint64) bool {
	return slices.ContainsFunc(l, func(own wire.MonOffice) bool {
		rival := func(o wire.MonOffice) bool { return o.Term == own.Term && o.ID != own.ID }
		return own.Term > term && own.Index <= index || slices.ContainsFunc(other, rival)
	})
}

// officeRecord keeps the list in memory and in a file beside the log.
type officeRecord struct {
	path    string
	mu      sync.Mutex // held while the file is written
	current atomic.Pointer[officeList]
}

func (r *officeRecord) list() officeList {
	if l := r.current.Load(); l != nil {
		return *l
	}
	return nil
}

// load returns an error if the file is damaged. The list is then empty.
func (r *officeRecord) load(dir string) error {
	r.path = filepath.Join(dir, raftstore.OfficesFile)
	b, err := os.ReadFile(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var stored officeList
	if err == nil {
		err = json.Unmarshal(b, &stored)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", r.path, err)
	}
	r.current.Store(&stored)
	return nil
}

// update changes the list only once the file has it, since other monitors copy it.
func (r *officeRecord) update(change func(officeList) officeList) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := change(r.list())
	next = next[max(len(next)-maxOffices, 0):]
	if slices.Equal(next, r.list()) {
		return nil
	}
	b, err := json.Marshal(next)
	if err == nil {
		err = atomicfile.Write(r.path, b, 0o600)
	}
	if err != nil {
		return fmt.Errorf("note the terms of office: %w", err)
	}
	r.current.Store(&next)
	return nil
}

// noteOffice records that a sole voter is about to serve in this term.
func (d *Daemon) noteOffice(term uint64) error {
	noted := d.offices.list()
	if len(noted) > 0 && noted[len(noted)-1].Term == term || !d.soleIn(d.Quorum()) || d.stale.Load() {
		return nil
	}
	index, lastTerm := d.endOfLog()
	if lastTerm != term {
		return nil // that office is over
	}
	begun := wire.MonOffice{ID: rand.Uint64(), Term: term, Index: index, OSDEpoch: d.fsm.now().OSD.Epoch}
	return d.offices.update(func(l officeList) officeList {
		earlier := slices.DeleteFunc(slices.Clone(l), func(o wire.MonOffice) bool { return o.Term >= term })
		return append(earlier, begun)
	})
}

// termServed returns the Raft term in which this monitor serves at present.
func (d *Daemon) termServed() (term uint64, serves bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.raftTerm, d.leader != nil
}

// greetLeader greets the monitor that this one follows or waits for, and copies its offices. A sole
// voter learns from the greeting whether it has lost entries.
func (d *Daemon) greetLeader() {
	name := d.Leader()
	if name == "" {
		name = nameOf(d.followedVoter(d.Quorum()))
	}
	for _, in := range slices.Backward(d.others()) { // the MonMap's address is newer than the configured one
		if in.Name != name {
			continue
		}
		if s, err := d.hello(in.Addr); err == nil { // or the next greeting tries again
			d.copyOffices(s)
			return
		}
	}
}

// leadsHere reports whether s is of the leader that this monitor follows.
func (d *Daemon) leadsHere(s *wire.MonStanding) bool {
	r := d.raft.Load()
	if r == nil {
		return false
	}
	_, leader := r.LeaderWithID()
	return s.Leads && s.Member == string(leader) && s.Member != d.member
}

// copyOffices takes the list of this monitor's leader. Each vote is given after a hello between the two.
func (d *Daemon) copyOffices(s *wire.MonStanding) {
	if len(s.Offices) == 0 || !d.leadsHere(s) {
		return
	}
	if err := d.offices.update(func(officeList) officeList { return s.Offices }); err != nil {
		d.log.Warn().Err(err).Msg("trying again at the next greeting")
	}
}
