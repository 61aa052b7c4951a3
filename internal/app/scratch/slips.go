package scratch

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/wire"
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
			refusal = fmt.Errorf("--unused %.0fm means minutes, and would delete %s, which was used on %s: write %.0fd for months, or %.0fs",
				age.Minutes(), printable.Escape(f.Path), f.LastUse.Local().Format(time.DateOnly), 30*age.Minutes(), age.Seconds())
		}
		return refusal
	}
	return trial.Run(ctx, s, tree)
}

// mountpointIn returns the part of a full pattern that looks like the mountpoint of a client: it precedes the
// tree's path, or it is one of this host's mountpoints.
func mountpointIn(pattern, tree string, mountpoints []string) string {
	pattern = strings.TrimSuffix(exclude.Bare(pattern), "/") + "/"
	tree = strings.TrimSuffix(path.Clean("/"+tree), "/") + "/"
	if !path.IsAbs(pattern) || tree != "/" && strings.HasPrefix(pattern, tree) {
		return ""
	}
	for _, point := range mountpoints {
		if point != "/" && strings.HasPrefix(pattern, point+"/") {
			return point
		}
	}
	if before, _, found := strings.Cut(pattern, tree); found {
		return before
	}
	return ""
}

// checkMountpoints refuses an exclusion that is written as on a mount, although the tree's path counts from the
// root of the file system. Such a pattern can never match.
func (s *sweep) checkMountpoints(c *vfs.Call, tree Tree, top wire.Ino) error {
	if tree.cluster != "" {
		return nil
	}
	for _, rule := range s.exclude.rules {
		point := mountpointIn(rule.Text, tree.Path, tree.Mountpoints)
		if point == "" || strings.ContainsAny(point, `*?[\`) {
			continue
		}
		// The pattern may also count from the tree, or be meant for another tree of the file system.
		inTree, treeErr := hasEntry(c, top, components(point)[0])
		inRoot, rootErr := hasEntry(c, c.Root().Ino, components(point)[0])
		if err := errors.Join(treeErr, rootErr); err != nil {
			return err
		}
		if !inTree && !inRoot {
			return fmt.Errorf("the exclusion %q can never match, because with --direct it counts from the root of the "+
				"file system: leave out the mountpoint %q", rule.Text, point)
		}
	}
	return nil
}

func hasEntry(c *vfs.Call, dir wire.Ino, name string) (bool, error) {
	e, err := c.Client.Lookup(c.K, dir, name)
	c.Hold(e)
	if inowalk.Gone(err) {
		return false, nil
	}
	return err == nil, err
}
