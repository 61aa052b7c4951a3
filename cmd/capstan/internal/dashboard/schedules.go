package dashboard

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/mds"
)

const maxSchedules = 20

// schedules are the snapshot schedules that fail, and then some others.
type schedules struct {
	List    []mds.Schedule `json:"list"`
	Total   int            `json:"total"`
	Failing int            `json:"failing"`
}

func (p *poller) pollSchedules(ctx context.Context) {
	ask := func(words ...string) (page mds.Schedules, _ error) {
		answer, err := p.admin.CallRank(ctx, 0, words[0], words[1:]...)
		if err == nil {
			err = json.Unmarshal(answer, &page)
		}
		return page, err
	}
	failing, failingErr := ask("failing-schedules")
	first, firstErr := ask("schedules", "0")
	all := &schedules{Total: len(first.List) + first.Left, Failing: len(failing.List) + failing.Left}
	all.List = append(failing.List, slices.DeleteFunc(first.List, func(s mds.Schedule) bool { return s.Error != "" })...)
	all.List = all.List[:min(len(all.List), maxSchedules)]
	p.update(func(s *state, now int64) { s.Schedules.set(now, all, errors.Join(failingErr, firstErr)) })
}

func (p *poller) pollMirrors(ctx context.Context) {
	var mirrors []mds.Mirror
	answer, err := p.admin.CallRank(ctx, 0, "mirrors")
	if err == nil {
		err = json.Unmarshal(answer, &mirrors)
	}
	p.update(func(s *state, now int64) { s.Mirrors.set(now, mirrors, err) })
}
