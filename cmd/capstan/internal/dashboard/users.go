package dashboard

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
)

const maxUsers = 10

// user is one of the largest users of the trees with accounting.
type user struct {
	mds.UserUsage
	Name string `json:"name"`
}

func (p *poller) pollUsers(ctx context.Context) {
	answers, silent, err := adminc.SurveyRanks[[]mds.UserUsage](ctx, p.admin, adminc.AllRanks, "users")
	var list []user
	for _, a := range answers {
		for _, u := range a.Value {
			list = append(list, user{UserUsage: u})
		}
	}
	slices.SortStableFunc(list, func(a, b user) int { return cmp.Compare(b.Bytes, a.Bytes) })
	list = list[:min(len(list), maxUsers)]
	for i := range list {
		list[i].Name = p.query.UserName(list[i].UID)
	}
	p.update(func(s *state, now int64) { s.Users.set(now, list, errors.Join(append(silent, err)...)) })
}
