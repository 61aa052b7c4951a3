// Package why implements `capstan why`. It follows waits through processes, mounts, ranks, OSDs and
// monitors until it reaches the root cause. It takes one snapshot of all daemons and local mounts,
// and follows links within that. Stalls gives `capstan health` the ends of the chains.
package why

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	"github.com/capstan-fs/capstan/wire"
)

// Link is one step of a chain of waits. At names a party and On what it waits for. A link without
// On is a root cause.
type Link struct {
	At         string  `json:"at"`
	What       string  `json:"what"`
	SinceMs    int64   `json:"since_ms,omitempty"`
	DeadlineMs int64   `json:"deadline_ms,omitempty"` // time left until the wait is ended by force
	Do         string  `json:"do,omitempty"`          // what helps
	On         []*Link `json:"on,omitempty"`

	paced     bool // an OSD holds it back on purpose, while it completes others
	secondary bool // it waits behind other work, which the chain does not show
}

// Chains answers one question.
type Chains struct {
	Question string   `json:"question"`
	Chains   []*Link  `json:"chains"`
	Notes    []string `json:"notes,omitempty"` // whom it has not asked

	// Unavailable lists what cannot serve or does not answer, whatever the question was.
	Unavailable []*Link `json:"unavailable,omitempty"`
}

// InodeFinder returns the number of the inode that a user has named.
type InodeFinder func(ctx context.Context, c *adminc.Client, name string) (string, error)

// Explain returns the waits of a path, inode, process or request (CLIENT:TID), or all if what is
// "".
func Explain(ctx context.Context, c *adminc.Client, what string, find InodeFinder) (*Chains, error) {
	s := takeSnapshot(ctx, c, localmount.List)
	if c.ClientKey && len(s.mounts) == 0 {
		return nil, cmp.Or(s.monErr, errors.New("permission denied: the cluster has no mount on this host, and "+connect.DaemonsNotChecked))
	}
	if names := c.Names(""); len(s.mounts) == 0 && len(c.Sockets) == 0 && len(s.silent) == len(names) {
		return nil, cmp.Or(s.monErr, s.silent[names[0]])
	}
	if s.monErr != nil && c.Net != nil {
		s.notes = append(s.notes, "ranks and OSDs on other hosts were not asked, because only the monitors know their addresses")
	}
	if err := s.askQuarantines(ctx); err != nil {
		s.notes = append(s.notes, fmt.Sprintf("OSDs that are down may be quarantined: %v", err))
	}
	out := &Chains{Question: what, Chains: []*Link{}, Unavailable: s.unavailable()}
	switch pid, perr := strconv.Atoi(what); {
	case what == "":
		s.whyAll(out)
	case perr == nil && proc.StartTime(pid) != 0:
		s.whyPID(out, pid)
	case isRequestID(what):
		s.whyRequest(out, what)
	default:
		ino, err := find(ctx, c, what)
		if err == nil {
			err = s.whyInode(ctx, out, ino)
		}
		if err != nil && s.whyPath(out, what, err) {
			err = nil
		}
		if err != nil && perr == nil {
			err = fmt.Errorf("this host has no process %d, and as an inode: %w", pid, err)
		}
		if err != nil && s.monErr == nil && s.unavailableRanks() == nil {
			return nil, err
		}
		if err != nil { // a rank that does not serve may be the one that has it
			s.notes = append(s.notes, fmt.Sprintf("cannot find %s: %v", what, err))
		}
	}
	s.nameFiles(ctx, slices.Concat(out.Chains, out.Unavailable))
	out.Notes = s.notes
	return out, nil
}

// isRequestID reports whether w has the form client.3/89ab:12.
func isRequestID(w string) bool {
	c, tid, ok := strings.Cut(w, ":")
	_, err := strconv.ParseUint(tid, 10, 64)
	return ok && err == nil && strings.Contains(c, "/") && !strings.HasPrefix(c, "/")
}

func (s *snapshot) whyAll(out *Chains) {
	told := map[string]bool{}
	for _, m := range s.mounts {
		for i := range m.Waits {
			w := &m.Waits[i]
			told[fmt.Sprint(m.Client, w.Tid, rankOf(w))] = w.Tid != 0
			out.Chains = append(out.Chains, s.process(int(w.PID), s.mountWait(m, w)))
		}
	}
	for _, r := range s.ranks {
		for i := range r.Waits {
			if w := &r.Waits[i]; !told[fmt.Sprint(w.Client, w.Tid, r.Rank)] && (w.Kind != "ask" || !s.blocksRequest(r, w)) {
				out.Chains = append(out.Chains, s.rankWait(r, w, nil))
			}
		}
	}
	out.Chains = append(out.Chains, s.longOps()...)
}

func (s *snapshot) whyPID(out *Chains, pid int) {
	tasks, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	tids := map[uint32]bool{uint32(pid): true}
	for _, t := range tasks {
		if n, err := strconv.Atoi(t.Name()); err == nil {
			tids[uint32(n)] = true
		}
	}
	for _, m := range s.mounts {
		for i := range m.Waits {
			if tids[m.Waits[i].PID] {
				out.Chains = append(out.Chains, s.process(pid, s.mountWait(m, &m.Waits[i])))
			}
		}
	}
	if len(out.Chains) > 0 {
		return
	}
	for t := range tids {
		if wait := s.futexWait(pid, t); wait != nil {
			out.Chains = append(out.Chains, s.process(pid, wait))
			return
		}
	}
	// No responsive mount knows the process. It may be blocked in an unresponsive one.
	wchan := ""
	for t := range tids {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/wchan", pid, t))
		if w := string(b); strings.Contains(w, "fuse") || strings.Contains(w, "request_wait") || wchan == "" {
			wchan = w
		}
	}
	for _, m := range s.mounts {
		if m.err != nil {
			out.Chains = append(out.Chains, s.process(pid, s.silentMount(m)))
		}
	}
	if len(out.Chains) == 0 {
		text := "waits for nothing in a Capstan mount of this machine"
		if wchan != "" && wchan != "0" {
			text += " (in the kernel it is in " + wchan + ")"
		}
		l := s.process(pid, nil)
		l.What, l.On = l.What+", "+text, nil
		out.Chains = append(out.Chains, l)
	}
}

func (s *snapshot) whyRequest(out *Chains, what string) {
	i := strings.LastIndex(what, ":")
	client := what[:i]
	n, _ := strconv.ParseUint(what[i+1:], 10, 64)
	same := func(tid uint64) bool { return uint64(wire.Tid(tid)&^wire.ReadTid) == uint64(wire.Tid(n)&^wire.ReadTid) }
	for _, m := range s.mounts {
		for j := range m.Waits {
			if w := &m.Waits[j]; m.Client == client && w.Tid != 0 && same(w.Tid) {
				out.Chains = append(out.Chains, s.process(int(w.PID), s.mountWait(m, w)))
			}
		}
	}
	if len(out.Chains) > 0 {
		return
	}
	for _, r := range s.ranks {
		for j := range r.Waits {
			if w := &r.Waits[j]; w.Client == client && w.Tid != 0 && same(w.Tid) {
				out.Chains = append(out.Chains, s.rankWait(r, w, nil))
			}
		}
	}
	for name, waits := range s.osds {
		for j := range waits.Ops {
			if o := &waits.Ops[j]; o.Client == client && o.Tid == n {
				out.Chains = append(out.Chains, s.osdOp(name, o))
			}
		}
	}
}

func (s *snapshot) whyInode(ctx context.Context, out *Chains, ino string) error {
	for _, m := range s.mounts {
		for i := range m.Waits {
			if w := &m.Waits[i]; w.Ino == ino || w.On2 == ino {
				out.Chains = append(out.Chains, s.process(int(w.PID), s.mountWait(m, w)))
			}
		}
	}
	var unknown []error
	for _, r := range s.ranks {
		var of mdsserver.Waits
		if err := s.admin.Ask(ctx, r.Daemon, "why", &of, ino); err != nil {
			unknown = append(unknown, err)
		}
		for i := range of.Waits {
			w := &of.Waits[i]
			if s.covered(out, r.Rank, w) || w.Kind == "ask" && s.blocksRequest(&of, w) {
				continue
			}
			out.Chains = append(out.Chains, s.rankWait(&of, w, nil))
		}
	}
	if len(out.Chains) == 0 && len(unknown) == len(s.ranks) {
		return errors.Join(unknown...)
	}
	return nil
}
