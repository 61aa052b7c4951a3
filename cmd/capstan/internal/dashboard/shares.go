package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/shares"
	"github.com/capstan-fs/capstan/mds"
)

const (
	maxShares   = 20
	sharesPause = 30 * time.Second // each survey opens a session
)

// shareList has the shares with a problem, and then some others.
type shareList struct {
	shares.Survey
	More     int      `json:"more"`
	Gateways []string `json:"gateways"` // the first few, by their hosts and addresses

	whole *shares.Survey
}

// pollShares follows the health check, which tells whether a client would get answers.
func (p *poller) pollShares(ctx context.Context) {
	p.mu.Lock()
	report, last := p.latest.Health, p.latest.Shares
	p.mu.Unlock()
	if report.Value == nil || time.Since(time.UnixMilli(last.At)) < sharesPause {
		return
	}
	var list *shareList
	err := errors.New("not checked while the cluster delays its clients")
	if report.Error == "" && !health.DelaysClients(report.Value.Warnings) {
		list, err = p.askShares(ctx)
	}
	p.update(func(s *state, now int64) { s.Shares.set(now, list, err) })
}

func (p *poller) askShares(ctx context.Context) (*shareList, error) {
	whole, err := shares.Take(ctx, p.env)
	if err != nil {
		return nil, err
	}
	list := &shareList{Survey: *whole, More: max(0, len(whole.Shares)-maxShares), whole: whole}
	isWell := func(s shares.Share) int { return 1 - min(len(s.Problem), 1) }
	list.Shares = slices.SortedStableFunc(slices.Values(whole.Shares), func(a, b shares.Share) int { return cmp.Compare(isWell(a), isWell(b)) })
	list.Shares = list.Shares[:min(len(list.Shares), maxShares)]
	if whole.Buckets > 0 {
		list.Gateways, err = p.askGateways(ctx)
	}
	return list, err
}

// askGateways finds them among the sessions of rank 0, where each is named "HOST:s3 ADDRESS".
func (p *poller) askGateways(ctx context.Context) (gateways []string, _ error) {
	var sessions []mds.SessionInfo
	answer, err := p.admin.CallRank(ctx, 0, "sessions")
	if err == nil {
		err = json.Unmarshal(answer, &sessions)
	}
	for _, s := range sessions {
		host, name, _ := strings.Cut(s.Host, ":")
		address, isGateway := strings.CutPrefix(name, "s3 ")
		if isGateway && s.State == "open" && len(gateways) < maxShares {
			gateways = append(gateways, host+" at "+address)
		}
	}
	return gateways, err
}
