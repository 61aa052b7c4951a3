package why

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/advice"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/osd"
	osdserver "github.com/capstan-fs/capstan/osd/server"
)

// snapshot holds the answers of all daemons and local mounts.
type snapshot struct {
	admin   *adminc.Client
	silent  map[string]error // daemons that did not answer
	host    string
	mounts  []*mountState
	ranks   []*mdsserver.Waits
	osds    map[string]osdserver.Waits // of those that answered, by name
	mons    map[string]*monState
	om      *clustermap.OSDMap // nil: no monitor answered
	fm      *clustermap.FSMap
	monErr  error
	notes   []string
	session []mds.SessionInfo

	launcher     advice.Launcher
	addrs        map[string]string  // of the daemons in the maps, those that are down included
	hosts        map[string]string  // of the OSDs
	down         map[string]bool    // OSDs that are marked down
	keptDown     map[string]string  // why, for those in quarantine
	ends         map[string]string  // why they have ended or cannot start, if that is known
	reconnecting map[int32][]string // by rank, the mounts that it waits for
	shown        map[*osd.OpState]bool
}

type mountState struct {
	localmount.Info
	client.Report
	cluster string
	pid     int // of its process; 0: not known
	err     error
}

type monState struct {
	Leader string
	err    error
}

// newSnapshot has what the maps say.
func newSnapshot(c *adminc.Client) *snapshot {
	maps := c.Maps()
	s := &snapshot{admin: c, om: maps.OSD, fm: maps.FS, monErr: maps.Err, launcher: advice.LauncherIn(c.Dir), addrs: maps.Addrs(),
		silent: map[string]error{}, osds: map[string]osdserver.Waits{}, mons: map[string]*monState{},
		hosts: map[string]string{}, down: map[string]bool{}, reconnecting: map[int32][]string{}, shown: map[*osd.OpState]bool{}}
	if s.om != nil {
		hosts := mon.HostsOf(s.om)
		for id, o := range s.om.OSDs {
			name := osdName(id)
			s.addrs[name], s.hosts[name], s.down[name] = o.Addr, hosts[id], !o.Up
		}
	}
	return s
}

// takeSnapshot asks all daemons, and the cluster's mounts on this machine.
func takeSnapshot(ctx context.Context, c *adminc.Client, mounts func() ([]localmount.Info, error)) *snapshot {
	s, cluster := newSnapshot(c), connect.ClusterID(c)
	s.host, _ = os.Hostname()
	var wg sync.WaitGroup
	all, err := mounts()
	if err != nil {
		s.notes = append(s.notes, err.Error())
	}
	for _, m := range all {
		if m.MayBelongTo(cluster) {
			seen := &mountState{Info: m}
			s.mounts = append(s.mounts, seen)
			wg.Go(func() { seen.ask(ctx, cluster) })
		}
	}
	if c.ClientKey {
		s.notes = append(s.notes, connect.DaemonsNotChecked)
	} else {
		s.askDaemons(ctx)
	}
	wg.Wait()
	slices.Sort(s.notes)
	for _, m := range s.mounts { // identify unresponsive mounts by their sessions
		for _, x := range s.session {
			if m.pid == 0 && x.Host == s.host+":"+m.Point && proc.StartTime(int(x.PID)) != 0 {
				m.pid = int(x.PID)
				m.Client = x.Client
			}
		}
	}
	for _, m := range s.mounts { // a client's key may not list the sessions
		m.pid = cmp.Or(m.pid, m.LabelledPID())
	}
	// Drop mounts of other clusters, and unresponsive ones that have neither its label nor a session.
	s.mounts = slices.DeleteFunc(s.mounts, func(m *mountState) bool {
		if labelled := !m.MayBelongTo(""); m.err != nil && m.pid == 0 && len(s.ranks) > 0 && !labelled {
			s.notes = append(s.notes, fmt.Sprintf("mount %s, of this or another cluster, does not answer: %v", m.Point, m.err))
			return true
		}
		return m.cluster != "" && m.cluster != cluster
	})
	if c.ClientKey {
		s.probeAwaited(ctx)
	}
	return s
}

func (m *mountState) ask(ctx context.Context, cluster string) {
	var st struct {
		PID     int
		Cluster string
	}
	if m.err = localmount.Ask(ctx, localmount.ControlSocket(m.Dev), "status", &st); m.err == nil && st.Cluster == cluster {
		m.err = localmount.Ask(ctx, localmount.ControlSocket(m.Dev), "waits", &m.Report)
	}
	m.pid, m.cluster = st.PID, st.Cluster
}

func (s *snapshot) askDaemons(ctx context.Context) {
	var mu sync.Mutex
	adminc.Each(s.admin.Names(""), func(_ int, name string) {
		var err error
		var waits *mdsserver.Waits
		var sessions []mds.SessionInfo
		var ops osdserver.Waits
		var quorum monState
		role, _, _ := strings.Cut(name, ".")
		switch role {
		case "mds":
			var held adminc.Holder
			if err = s.admin.Ask(ctx, name, "rank", &held); err == nil && held.Rank >= 0 {
				err = cmp.Or(s.admin.AskWaits(ctx, name, &waits), s.admin.Ask(ctx, name, "sessions", &sessions))
			}
			if err != nil && strings.HasSuffix(err.Error(), "this daemon has no rank") { // it has yet to start the rank
				err, waits = nil, nil
			}
		case "osd":
			if err = s.admin.Ask(ctx, name, "why", &ops); adminc.LacksCommand(err) {
				err = s.admin.Ask(ctx, name, "ops", &ops.Ops)
			}
		case "mon":
			err = s.admin.Ask(ctx, name, "quorum", &quorum)
		}
		mu.Lock()
		defer mu.Unlock()
		if err != nil {
			s.silent[name] = err
		}
		switch {
		case role == "mon":
			quorum.err, s.mons[name] = err, &quorum
		case role == "osd" && err == nil:
			s.osds[name] = ops
		case role == "mds" && err != nil:
			if _, inMaps := s.addrs[name]; !inMaps { // the others are listed as unavailable
				l := s.daemon(name)
				s.notes = append(s.notes, l.At+" "+l.What)
			}
		case waits != nil:
			s.ranks, s.session = append(s.ranks, waits), append(s.session, sessions...)
			for _, x := range sessions {
				if x.State == "reconnect" {
					s.reconnecting[waits.Rank] = append(s.reconnecting[waits.Rank], x.Host)
				}
			}
		}
	})
	slices.SortFunc(s.ranks, func(a, b *mdsserver.Waits) int { return cmp.Compare(a.Rank, b.Rank) })
}

// blocksRequest reports whether a request waits for the revoke a, which its chain then shows.
func (s *snapshot) blocksRequest(r *mdsserver.Waits, a *mds.Wait) bool {
	for _, w := range r.Waits {
		for _, on := range w.On {
			if w.Kind != "ask" && on.Kind == "client" && on.Client == a.Client && on.Ino == a.Ino {
				return true
			}
		}
	}
	return false
}

// covered reports whether the chain of a local mount already shows w.
func (s *snapshot) covered(out *Chains, rank int32, w *mds.Wait) bool {
	for _, m := range s.mounts {
		for i := range m.Waits {
			if m.Client == w.Client && m.Waits[i].Tid == w.Tid && w.Tid != 0 && rankOf(&m.Waits[i]) == rank && len(out.Chains) > 0 {
				return true
			}
		}
	}
	return false
}

func (s *snapshot) isLocal(host string) bool { return strings.HasPrefix(host, s.host+":") }
