package maintain

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mon"
)

// maxLag is the number of log entries by which a monitor may trail the leader.
const maxLag = 64

// quorum is what the monitors say of themselves.
type quorum struct {
	voters  []string // as the leader knows them
	present []string // they answer, and get the leader's log
}

func (c *Cluster) quorum(ctx context.Context, m *clustermap.MonMap) (q quorum, err error) {
	type raftState struct {
		State  string
		Commit uint64 `json:"commit_index"`
	}
	admin := c.env.Admin(ctx, "")
	admin.Maps = func() adminc.Maps { return adminc.Maps{Mons: m.Mons, Err: errors.ErrUnsupported} }
	answers := adminc.Survey[raftState](ctx, admin, admin.Names("mon."), "raft")
	i := slices.IndexFunc(answers, func(a adminc.Answer[raftState]) bool { return a.Value.State == "Leader" })
	if i < 0 {
		return q, &mon.Refused{Errno: mon.EAGAIN, Text: "no monitor leads at the moment"}
	}
	// A monitor that has just started hears heartbeats for seconds before Raft sends it entries.
	// Until then its commit index is 0, and it could not help to commit one.
	for _, a := range answers {
		if s := a.Value; s.State != "Candidate" && s.Commit > 0 && s.Commit+maxLag >= answers[i].Value.Commit {
			q.present = append(q.present, strings.TrimPrefix(a.Daemon, "mon."))
		}
	}
	var reply struct {
		Members []struct {
			Member string
			Voter  bool
		}
	}
	if err := admin.Ask(ctx, answers[i].Daemon, "quorum", &reply); err != nil {
		return q, &mon.Refused{Errno: mon.EAGAIN, Text: err.Error()}
	}
	for _, m := range reply.Members {
		if name, _, _ := strings.Cut(m.Member, "/"); m.Voter {
			q.voters = append(q.voters, name)
		}
	}
	return q, nil
}
