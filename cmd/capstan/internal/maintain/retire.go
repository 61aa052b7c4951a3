package maintain

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// Load is the data that servers hold, as replicas of PGs.
type Load struct {
	Replicas int    `json:"pg_replicas"`
	Bytes    uint64 `json:"bytes"`
}

func (l Load) String() string {
	return fmt.Sprintf("%d PG replicas with %s", l.Replicas, report.Size(l.Bytes))
}

// Retirement is the removal of some servers.
type Retirement struct {
	cluster *Cluster
	servers []string
	sizes   map[string]uint64 // of the PGs, when this run began

	Load Load // what was left to move then

	Ended auth.Removal // what Finish has done about the servers' credentials
}

// Drain begins to retire the servers, or takes their retirement up again.
func (c *Cluster) Drain(ctx context.Context, servers []string) (*Retirement, error) {
	v, err := c.view(ctx, servers)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(v.servers, c.isThis); i >= 0 {
		return nil, fmt.Errorf("run this on a server that stays: it uses a key of %s, and would revoke that", v.servers[i].Name)
	}
	for _, name := range servers { // the last step must not be the one that refuses
		if _, err := c.credentials(ctx, name); err != nil {
			return nil, err
		}
	}
	r := &Retirement{cluster: c, servers: servers}
	if r.sizes, err = c.pgSizes(ctx); err != nil {
		return nil, err
	}
	r.Load = r.left(v)
	needed, err := c.fewestRanks(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask for the number of ranks: %w", err)
	}
	if err := v.checkRanksFit(needed); err != nil {
		return nil, err
	}
	return r, c.await(ctx, func() (string, error) { return "", c.Command(ctx, "drain", servers) })
}

// fewestRanks is 1 if the monitors choose the number, since they lower it for a retirement.
func (c *Cluster) fewestRanks(ctx context.Context) (int, error) {
	dump, err := connect.MonCommand(ctx, c.mons, "fs", "dump")
	if err != nil {
		return 0, err
	}
	var fs struct {
		Ranks int  `json:"max_ranks"`
		Auto  bool `json:"auto_ranks"`
	}
	if err := json.Unmarshal(dump, &fs); err != nil {
		return 0, err
	}
	if fs.Auto {
		return 1, nil
	}
	return fs.Ranks, nil
}

// checkRanksFit refuses at the start what would otherwise hold up the last step.
func (v view) checkRanksFit(needed int) error {
	staying := 0
	for _, in := range v.fs.Ranks {
		if in.Daemon.Name != "" && !v.runs(in.Daemon) {
			staying++
		}
	}
	for _, d := range v.fs.Standbys {
		if !v.runs(d) {
			staying++
		}
	}
	if v.runningMDS() != "" && staying < needed {
		return fmt.Errorf("the file system has %d ranks, and the other servers run %d MDS daemons: add a server, or use `capstan fs set ranks`",
			v.fs.MaxRanks, staying)
	}
	return nil
}

func (c *Cluster) pgSizes(ctx context.Context) (map[string]uint64, error) {
	var rows []struct {
		PG    string
		Bytes uint64
	}
	dump, err := connect.MonCommand(ctx, c.mons, "pg", "dump")
	if err == nil {
		err = json.Unmarshal(dump, &rows)
	}
	sizes := map[string]uint64{}
	for _, row := range rows {
		sizes[row.PG] = row.Bytes
	}
	return sizes, err
}

func (r *Retirement) left(v view) (load Load) {
	leaving := map[wire.OSDID]bool{}
	for _, id := range v.osds() {
		leaving[id] = true
	}
	for pg, cfg := range v.osd.PGs {
		for _, mb := range cfg.InSync {
			if leaving[mb.ID] {
				load.Replicas, load.Bytes = load.Replicas+1, load.Bytes+r.sizes[pg.String()]
			}
		}
	}
	return load
}

// MoveMonitors ends the move that Drain has begun, during which an even number of monitors may vote.
func (r *Retirement) MoveMonitors(ctx context.Context) error {
	return r.awaitSteps(ctx, r.moveMonitors)
}

func (r *Retirement) awaitSteps(ctx context.Context, steps ...func(context.Context, view) (waitsFor string, err error)) error {
	for _, step := range steps {
		err := r.cluster.await(ctx, func() (string, error) {
			v, err := r.cluster.view(ctx, r.servers)
			if err == nil {
				err = v.checkRetiring()
			}
			if err != nil {
				return "", err
			}
			return step(ctx, v)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Finish moves the monitors, waits for the drain, stops the servers and removes them.
func (r *Retirement) Finish(ctx context.Context) error {
	if err := r.awaitSteps(ctx, r.moveMonitors, r.empty, r.readBack, r.stop); err != nil {
		return err
	}
	for _, name := range r.servers {
		var ended auth.Removal
		err := r.cluster.await(ctx, func() (_ string, err error) {
			ended, err = r.cluster.credentials(ctx, name)
			return "", err
		})
		if err == nil {
			err = r.cluster.await(ctx, func() (string, error) { return "", unlessGone(r.cluster.Command(ctx, "rm", []string{name})) })
		}
		if err != nil {
			return err
		}
		r.Ended.Revoked, r.Ended.HoldsCA = append(r.Ended.Revoked, ended.Revoked...), r.Ended.HoldsCA || ended.HoldsCA
	}
	return nil
}

// credentials returns what the removal of a server would revoke. It fails if that includes the key
// of this command.
func (c *Cluster) credentials(ctx context.Context, server string) (auth.Removal, error) {
	if auth.IdentityOf(c.env.Net) == nil {
		return auth.Removal{}, nil
	}
	return auth.Admin(func(ctx context.Context, words ...string) (json.RawMessage, error) {
		return connect.MonCommand(ctx, c.mons, words...)
	}).CheckRemoval(ctx, server)
}

// unlessGone forgives a removal that was sent again after an election.
func unlessGone(err error) error {
	if refused, ok := errors.AsType[*mon.Refused](err); ok && refused.Errno == mon.ENOENT {
		return nil
	}
	return err
}

func (v view) checkRetiring() error {
	for _, s := range v.servers {
		if s.Maintenance == nil || s.Maintenance.Retirement == "" {
			return fmt.Errorf("the retirement of %s was cancelled", s.Name)
		}
	}
	return nil
}

// moveMonitors removes the servers' monitors, once those that replace them vote.
func (r *Retirement) moveMonitors(ctx context.Context, v view) (string, error) {
	i := slices.IndexFunc(v.servers, func(s mon.ServerRow) bool { return s.Monitor })
	if i < 0 {
		return "", nil
	}
	q, err := r.cluster.quorum(ctx, v.mon)
	if err != nil {
		return "", err
	}
	for _, in := range v.mon.Mons {
		if len(v.mon.Mons) > 2 && !v.has(in.Name) && !slices.Contains(q.voters, in.Name) { // of two, only one votes
			return fmt.Sprintf("mon.%s has not joined the quorum yet", in.Name), nil
		}
	}
	name := v.servers[i].Name
	_, err = connect.MonCommand(ctx, r.cluster.mons, "mon", "rm", name)
	return fmt.Sprintf("mon.%s has left the quorum", name), unlessGone(err)
}

func (r *Retirement) empty(ctx context.Context, v view) (string, error) {
	left := r.left(v)
	if left.Replicas == 0 {
		if why := v.whyAwaited(); why != "" {
			return why + ": see `capstan health`", nil
		}
		coded, err := r.cluster.codedPGs(ctx, v)
		return v.shardsLeft(coded), err
	}
	text := fmt.Sprintf("%v are left to move", left)
	if id, ok := firstOSD(v.osd, v.osds(), func(o clustermap.OSD) bool { return o.Reweight != 0 }); ok {
		return fmt.Sprintf("%s; osd.%d is not draining: repeat this command if that lasts", text, id), nil
	}
	if id, ok := firstOSD(v.osd, v.osd.OSDIDs(), func(o clustermap.OSD) bool { return !o.Up && o.In && o.Reweight != 0 }); ok {
		return fmt.Sprintf("%s; some may wait for osd.%d, which is down", text, id), nil
	}
	return text, nil
}

// whyAwaited says why the servers' disks may have data that the running primaries know nothing of, or is empty.
func (v view) whyAwaited() string {
	awaiting := v.osd.AwaitingPGs()
	if id, ok := firstOSD(v.osd, v.osds(), func(o clustermap.OSD) bool { return awaiting[o.ID] > 0 }); ok {
		return fmt.Sprintf("osd.%d may have the newest copy of %d PGs (PG_UNCONFIRMED)", id, awaiting[id])
	}
	return health.WhyShardsAreAwaited(v.osd)
}

// readBack waits until the new copies have been read.
func (r *Retirement) readBack(ctx context.Context, v view) (waitsFor string, _ error) {
	admin := r.cluster.admin(ctx)
	for _, id := range v.osds() {
		waitsFor = cmp.Or(waitsFor, admin.ReadBack(ctx, id))
	}
	return waitsFor, nil
}

func firstOSD(m *clustermap.OSDMap, ids []wire.OSDID, match func(clustermap.OSD) bool) (wire.OSDID, bool) {
	if i := slices.IndexFunc(ids, func(id wire.OSDID) bool { return match(m.OSDs[id]) }); i >= 0 {
		return ids[i], true
	}
	return wire.NoOSD, false
}

func (r *Retirement) stop(ctx context.Context, v view) (string, error) {
	if slices.ContainsFunc(v.servers, func(s mon.ServerRow) bool { return s.Maintenance.Retirement != mon.RetirementStopping }) {
		if reasons, err := r.cluster.rankReasons(ctx, v); err != nil || reasons != nil {
			return reasonsText(reasons), err
		}
		if err := r.cluster.Command(ctx, "stop-drained", r.servers); err != nil {
			return "", err
		}
	}
	if _, up := firstOSD(v.osd, v.osds(), func(o clustermap.OSD) bool { return o.Up }); up || v.runningMDS() != "" {
		return fmt.Sprintf("waiting for %s to stop", strings.Join(r.servers, ", ")), nil
	}
	return "", nil
}
