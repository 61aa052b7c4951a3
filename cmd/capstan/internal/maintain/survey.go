package maintain

import (
	"context"
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/mon"
)

// Survey is the cluster at one moment. Several stops can be judged on it.
type Survey struct {
	Servers []mon.ServerRow
	OSD     *clustermap.OSDMap
	FS      *clustermap.FSMap
	Present []string // the monitors that answer, and get the leader's log

	mon      *clustermap.MonMap
	voters   []string
	noLeader *mon.Refused
	sick     []triage.Finding
	shards   *shardFacts
}

// Survey asks the monitors.
func (c *Cluster) Survey(ctx context.Context) (s Survey, err error) {
	q, quorumErr := c.quorum(ctx, c.mons.MonMap()) // first, since it may take seconds
	s.voters, s.Present = q.voters, q.present
	s.noLeader, _ = errors.AsType[*mon.Refused](quorumErr)
	if s.Servers, err = c.Servers(ctx); err != nil {
		return s, err
	}
	if s.sick, err = connect.ParseSuspects(connect.MonCommand(ctx, c.mons, "suspects")); err != nil {
		return s, err
	}
	s.OSD = c.mons.OSDMap()
	s.FS = c.mons.FSMap()
	s.mon = c.mons.MonMap()
	if s.shards, err = c.shards.refreshed(s.OSD, c.asker(ctx)); err == nil {
		c.shards = s.shards
	}
	return s, err
}

// JudgeOn says whether the servers could have stopped at that moment.
func (c *Cluster) JudgeOn(s Survey, servers ...string) (Verdict, error) {
	stopping, err := selectServers(slices.Clone(s.Servers), servers)
	if err != nil {
		return Verdict{}, err
	}
	v := view{servers: stopping, osd: s.OSD, fs: s.FS, mon: s.mon}
	v.others = slices.DeleteFunc(slices.Clone(s.Servers), func(row mon.ServerRow) bool { return v.has(row.Name) })
	reasons := []Reason{}
	if s.noLeader != nil {
		reasons = append(reasons, Reason{Check: "quorum", Text: s.noLeader.Text})
	} else {
		reasons = append(reasons, v.quorumReasons(quorum{s.voters, s.Present})...)
	}
	reasons = append(reasons, slices.Concat(c.pgs.pgReasons(v), v.rankReasons(s.sick), s.shards.shardReasons(v))...)
	return Verdict{Servers: servers, Safe: len(reasons) == 0, Reasons: reasons}, nil
}
