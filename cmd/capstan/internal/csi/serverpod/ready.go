package serverpod

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/maintain"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/node"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// Ready fails unless the disruption budget may count on this server. The budget lets Kubernetes evict any
// server while all are ready, the unready one if there is just one, and otherwise none.
//
// So a server is unready if it is at fault, and the others stay ready, which lets its node be drained. All are
// unready if the budget would otherwise allow an eviction that `ok-to-stop` does not.
func Ready(ctx context.Context, env *connect.Env, statePath string) error {
	state, err := readState(statePath)
	if err != nil {
		return err
	}
	if state.Waits != "" {
		return errors.New(state.Waits)
	}
	if statePath != "" {
		if asked, verdict := askPod(ctx, probeSocket(statePath)); asked {
			return verdict
		}
	}
	r := readiness{settings: func() (*conf.Config, error) { return env.Conf, nil }}
	defer r.disconnect()
	return r.check(ctx, state)
}

// readiness judges a server again and again. It keeps its connection to the monitors, and what it knows of
// the PGs of the newest map.
type readiness struct {
	settings func() (*conf.Config, error) // read for each new connection

	name    string
	cluster *maintain.Cluster // nil: not connected

	counted *clustermap.OSDMap
	waiting map[string]int // waitingPGs of that map
}

func (r *readiness) connect(ctx context.Context) error {
	local, err := r.settings()
	if err != nil {
		return err
	}
	if r.name, err = node.NameIn(filepath.Dir(local.Path)); err != nil {
		return err
	}
	env, err := daemonKeyEnv(local)
	if err != nil {
		return err
	}
	r.cluster, err = maintain.Dial(ctx, env, time.Now())
	return err
}

func (r *readiness) disconnect() {
	if r.cluster != nil {
		r.cluster.Close()
		r.cluster = nil
	}
}

// look asks the monitors. After a failure, the next look reads the key and the addresses anew.
func (r *readiness) look(ctx context.Context, state podState) (view, error) {
	if r.cluster == nil {
		if err := r.connect(ctx); err != nil {
			return view{}, err
		}
	}
	survey, err := r.cluster.Survey(ctx)
	if err != nil {
		r.disconnect()
		return view{}, err
	}
	if r.counted != survey.OSD {
		r.counted, r.waiting = survey.OSD, waitingPGs(survey.OSD)
	}
	return view{Survey: survey, withPod: state.Servers, waiting: r.waiting}, nil
}

func (r *readiness) check(ctx context.Context, state podState) error {
	v, err := r.look(ctx, state)
	if err != nil {
		return err
	}
	evictable, err := v.evictable(r.name)
	if err != nil {
		return err
	}
	for _, server := range evictable {
		verdict, err := r.cluster.JudgeOn(v.Survey, server)
		if err != nil {
			return err
		}
		if err := v.checkStop(verdict); err != nil {
			return err
		}
	}
	if len(evictable) == 1 && evictable[0] != r.name && state.Pods != "" {
		return checkUncounted(ctx, state.Pods, evictable[0])
	}
	return nil
}

// checkUncounted fails while the budget counts a server that is at fault. A dead node runs no probe, so its
// pod stays ready for up to a minute.
func checkUncounted(ctx context.Context, selector, server string) error {
	api, err := kubeapi.InPod()
	if err != nil {
		return err
	}
	pods, err := api.Pods(ctx, selector, server)
	if slices.ContainsFunc(pods, kubeapi.Pod.Healthy) {
		return fmt.Errorf("no server is ready until Kubernetes has noticed that %s is not", server)
	}
	return err
}

// view is the cluster as a probe sees it.
type view struct {
	maintain.Survey
	withPod []string       // empty: all servers
	waiting map[string]int // see waitingPGs
}

func (v view) hasPod(server string) bool {
	return len(v.withPod) == 0 || slices.Contains(v.withPod, server)
}

// evictable lists the servers that the budget would let go if self were ready. It fails if self is at fault.
// Waiting for replicas is no fault while another server is down, whose failure has caused it.
func (v view) evictable(self string) ([]string, error) {
	var all []string
	down, behind := map[string]error{}, map[string]error{}
	for _, s := range v.Servers {
		if !v.hasPod(s.Name) && s.Name != self {
			continue
		}
		all = append(all, s.Name)
		if err := v.checkDaemons(s, v.waiting != nil); err != nil {
			down[s.Name] = err
		} else if v.waiting[s.Name] > 0 {
			behind[s.Name] = fmt.Errorf("%d PGs wait for a replica on this server", v.waiting[s.Name])
		}
	}
	atFault := down
	if len(down) == 0 {
		atFault = behind
	}
	switch {
	case !slices.Contains(all, self):
		return nil, fmt.Errorf("the cluster has no server %s", self)
	case atFault[self] != nil:
		return nil, atFault[self]
	case len(atFault) > 1:
		return nil, nil
	case len(atFault) == 1:
		return slices.Collect(maps.Keys(atFault)), nil
	case v.FS.Ranks[0].State != clustermap.RankActive:
		return nil, errors.New("rank 0 is not active")
	}
	return all, nil
}

// checkStop accepts what no waiting would change, as in a cluster of one server.
func (v view) checkStop(verdict maintain.Verdict) error {
	verdict.Reasons = slices.DeleteFunc(verdict.Reasons, func(r maintain.Reason) bool { return r.Lasting })
	if len(verdict.Reasons) == 0 {
		return nil
	}
	text := fmt.Sprintf("no server is ready while %s cannot stop: %s", strings.Join(verdict.Servers, ", "), verdict.Why())
	for _, s := range v.Servers {
		if !v.hasPod(s.Name) && s.OSDsUp == 0 {
			text += fmt.Sprintf("; if %s is gone for good, run `capstan server rm %[1]s`", printable.Word(s.Name))
		}
	}
	return errors.New(text)
}

func osdsOf(m *clustermap.OSDMap, server string) (ids []wire.OSDID) {
	for _, bucket := range m.Crush.Buckets {
		if bucket.Name != server {
			continue
		}
		for _, item := range bucket.Items {
			if _, isOSD := m.OSDs[wire.OSDID(item)]; isOSD {
				ids = append(ids, wire.OSDID(item))
			}
		}
	}
	slices.Sort(ids)
	return ids
}

// waitingPGs counts for each server the PGs that lack replicas and are to get one there. It returns nil if no
// PG lacks any.
func waitingPGs(osds *clustermap.OSDMap) (waiting map[string]int) {
	for pg, config := range osds.PGs {
		var have []wire.OSDID
		for _, m := range config.InSync {
			if osds.IsUp(m) {
				have = append(have, m.ID)
			}
		}
		if len(have) >= osds.Pools[pg.Pool].Size {
			continue
		}
		if waiting == nil {
			waiting = map[string]int{}
		}
		for _, id := range osds.Wanted(pg) {
			if host, _ := osds.Crush.Parent(int32(id)); !slices.Contains(have, id) {
				waiting[host.Name]++
			}
		}
	}
	return waiting
}

// checkDaemons fails if one that a server should run is missing. A failed OSD stops counting once its data has
// been copied elsewhere.
func (v view) checkDaemons(s mon.ServerRow, degraded bool) error {
	if s.Monitor && !slices.Contains(v.Present, s.Name) {
		return fmt.Errorf("mon.%s is not in the quorum", s.Name)
	}
	own := osdsOf(v.OSD, s.Name)
	if len(own) == 0 || len(v.OSD.PGs) == 0 {
		return errors.New("no OSD of this server has started")
	}
	for _, id := range own {
		switch o := v.OSD.OSDs[id]; {
		case o.Up:
		case o.In:
			return fmt.Errorf("osd.%d is down; if its disk is gone, run `capstan osd out %[1]d`", id)
		case degraded:
			return fmt.Errorf("osd.%d is down, and PGs lack replicas", id)
		}
	}
	if !v.hasMDS(s.Name) && (s.Maintenance == nil || !s.Maintenance.MDSStopped) {
		return errors.New("the MDS of this server has not started")
	}
	return nil
}

func (v view) hasMDS(server string) bool {
	daemons := slices.Collect(maps.Values(v.FS.Standbys))
	for _, rank := range v.FS.Ranks {
		daemons = append(daemons, rank.Daemon)
	}
	return slices.ContainsFunc(daemons, func(d clustermap.DaemonInfo) bool {
		name, _ := mon.SplitMDSName(d.Name)
		return name == server
	})
}
