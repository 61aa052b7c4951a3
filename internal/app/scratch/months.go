package scratch

import (
	"context"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

const day = 24 * time.Hour

// keptByMonths reports whether a file would stay if the minutes of age were months. Within a day it may well be
// meant to go.
func keptByMonths(unusedFor, age time.Duration) bool {
	return unusedFor > day && unusedFor < time.Duration(age.Minutes())*31*day
}

// checkMinutes refuses an age such as 3m if the tree has a file for which it matters whether that means months.
func (p *Purge) checkMinutes(ctx context.Context, s *vfs.Session, tree Tree, age time.Duration) error {
	var refusal error
	trial := &Purge{Since: p.Since, Exclude: p.Exclude, Jobs: p.Jobs, IncludeVolumes: p.IncludeVolumes,
		OnError: func(error) {}} // the purge itself reports those
	trial.OnFile = func(f File) error {
		if refusal == nil && keptByMonths(p.Since.Add(age).Sub(f.LastUse), age) {
			refusal = fmt.Errorf("--unused %gm means minutes, and would delete %s, which was used on %s: write %.0fd for months, or %.0fs",
				age.Minutes(), printable.Escape(f.Path), f.LastUse.Local().Format(time.DateOnly), 30*age.Minutes(), age.Seconds())
		}
		return refusal
	}
	return trial.Run(ctx, s, tree)
}
