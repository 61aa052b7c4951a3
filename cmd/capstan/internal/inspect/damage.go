package inspect

import (
	"context"
	"slices"

	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/osd"
)

// Damaged asks the OSDs for the objects of some PGs that have no good replica.
func Damaged(ctx context.Context, c *adminc.Client, pgs []string) (list []health.Damage) {
	for _, a := range adminc.Survey[[]osd.PGState](ctx, c, c.Names("osd."), "pgs") {
		list = append(list, damageOf(slices.DeleteFunc(a.Value, func(s osd.PGState) bool { return !slices.Contains(pgs, s.PG) }))...)
	}
	return list
}

func damageOf(states []osd.PGState) (list []health.Damage) {
	for _, s := range states {
		names := s.BrokenNames
		if s.Coding != nil {
			names = slices.Concat(names, s.Coding.LostNames)
		}
		for _, name := range names {
			list = append(list, health.Damage{PG: s.PG, Object: name})
		}
	}
	return list
}
