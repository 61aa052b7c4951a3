package scratch

import (
	"fmt"
	"path"
	"slices"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/wire"
)

// exemptBindMount returns a refusal if an exempt path is a bind mount of a directory that the walk meets under another
// path, at which it is not exempt. The walk does not pass through this host's mounts.
func (s *sweep) exemptBindMount(top wire.Ino, mounts []localmount.Info) error {
	paths, rules := s.exclude.paths, s.exclude.rules
	trees := [][]string{components(paths.fromRoot)} // with --direct, the tree has no path on this host
	if onHost, holder := placeInMount(mounts, paths.resolved, false); holder.IsCapstan() {
		trees = append(trees, onHost)
	} else if !path.IsAbs(paths.fromRoot) {
		return nil
	}
	for _, m := range mounts {
		if !m.IsCapstan() {
			continue
		}
		place, holder := placeInMount(mounts, m.Point, true)
		for _, tree := range trees {
			below, showsTree := cutNames(components(m.Root), tree)
			shown := path.Join(below...)
			if !showsTree || shown == "" || rules.Covers(shown, true) {
				continue
			}
			exempt := slices.ContainsFunc(rules, func(r *exclude.Rule) bool { return path.Clean(exclude.Bare(r.Text)) == m.Point })
			if point, inTree := cutNames(place, tree); !exempt && inTree && len(point) > 0 && m.Dev == holder.Dev {
				var err error
				if exempt, err = s.coversOnlyAlias(top, path.Join(point...), shown); err != nil {
					return err
				}
			}
			if exempt {
				return fmt.Errorf("an exclusion covers files in %q, which is a bind mount of %q: exclude them by that path too",
					m.Point, path.Join(paths.given, shown))
			}
		}
	}
	return nil
}

// coversOnlyAlias reports whether the exclusions cover a directory or one of its entries only under another path.
func (s *sweep) coversOnlyAlias(top wire.Ino, alias, dir string) (covers bool, _ error) {
	rules := s.exclude.rules
	if rules.Covers(alias, true) {
		return true, nil
	}
	err := s.session.Do("walk", func(c *vfs.Call) error {
		found, ino, err := entryAt(c, top, components(dir))
		if err != nil || !found.IsDir {
			return err
		}
		return c.EachEntry(ino, func(e client.DirEntry) {
			covers = covers || rules.Covers(alias+"/"+e.Name, true) && !rules.Covers(dir+"/"+e.Name, true)
		})
	})
	return covers, err
}

// placeInMount returns the names that lead to a path of this host within its file system, and the mount that shows the
// path. With hidden, a mountpoint stands for the directory that its mount hides.
func placeInMount(mounts []localmount.Info, name string, hidden bool) (place []string, holder localmount.Info) {
	names := components(name)
	for _, m := range mounts {
		below, holds := cutNames(names, components(m.Point))
		if holds && len(m.Point) >= len(holder.Point) && (len(below) > 0 || !hidden) {
			place, holder = slices.Concat(components(m.Root), below), m
		}
	}
	return place, holder
}
