package inspect

import (
	"context"

	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
)

// RankSubtrees lists the subtrees of one rank.
type RankSubtrees struct {
	Rank     int           `json:"rank"`
	Daemon   string        `json:"daemon"`
	Subtrees []mds.Subtree `json:"subtrees"`
}

// Subtrees asks every rank what it owns. The errors in silent name those that do not answer.
func Subtrees(ctx context.Context, c *adminc.Client) (list []RankSubtrees, silent []error, err error) {
	answers, silent, err := adminc.SurveyRanks[[]mds.Subtree](ctx, c, adminc.AllRanks, "subtrees")
	for _, a := range answers {
		list = append(list, RankSubtrees{Rank: a.Rank, Daemon: a.Daemon, Subtrees: a.Value})
	}
	return list, silent, err
}
