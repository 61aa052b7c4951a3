package scratch

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/base/fnmatch"
)

// The walk does not pass through this host's mounts. So an exclusion that names files through a bind mount, or through
// a mount of a subdirectory, would miss them under the path at which the walk meets them.

// mountPatience ends the wait for a mount that hangs.
const mountPatience = 5 * time.Second

// An alias is a mountpoint that shows another directory of the file system than lies under it.
type alias struct {
	point  string // on this host
	hidden string // the path of the mountpoint in the file system; empty if it lies in another one
	shown  string // the path in the file system

	silent   bool // the mount does not answer, so it may show any directory
	inSilent bool // the mount around it does not answer, so it may hide any directory
}

// hostAliases also returns the mounts that do not answer, since each may be an alias.
func hostAliases(cluster string) (aliases []alias, err error) {
	mounts, err := localmount.List()
	if err != nil {
		return nil, fmt.Errorf("list this host's mounts: %w", err)
	}
	mounts = slices.DeleteFunc(mounts, func(m localmount.Info) bool { return !m.MayBelongTo(cluster) })
	found := make([]alias, len(mounts))
	var wg sync.WaitGroup
	for i, m := range mounts {
		isOuter := func(outer localmount.Info) bool { return strings.HasPrefix(m.Point, outer.Point+"/") }
		wg.Go(func() { found[i] = askMount(m.Point, cluster, slices.ContainsFunc(mounts, isOuter)) })
	}
	wg.Wait()
	return slices.DeleteFunc(found, func(a alias) bool {
		return !a.silent && !a.inSilent && (a.shown == "" || a.shown == cmp.Or(a.hidden, "/"))
	}), nil
}

// askMount returns the paths that a mount and the mount around it tell.
func askMount(point, cluster string, isNested bool) alias {
	a := alias{point: point}
	a.shown, a.silent = awaitPath(point, cluster)
	if isNested && (a.shown != "" || a.silent) {
		var above string
		if above, a.inSilent = awaitPath(path.Dir(point), cluster); above != "" {
			a.hidden = path.Join(above, path.Base(point))
		}
	}
	return a
}

// awaitPath returns the path of a directory in the cluster's file system, if it has one.
func awaitPath(dir, cluster string) (inside string, silent bool) {
	answer := make(chan string, 1)
	go func() {
		defer close(answer)
		if inside, broken := localmount.PathInCluster(dir, cluster); broken == nil {
			answer <- inside
		}
	}()
	select {
	case inside, answered := <-answer:
		return inside, !answered
	case <-time.After(mountPatience):
		return "", true
	}
}

// findAliasSlip returns a refusal if an exclusion covers something in the tree only through an alias.
func (e Exemptions) findAliasSlip(cluster string) error {
	if len(e.rules) == 0 || !path.IsAbs(e.paths.fromRoot) {
		return nil
	}
	aliases, err := hostAliases(cluster)
	if err != nil {
		return err
	}
	return e.aliasSlip(aliases)
}

func (e Exemptions) aliasSlip(aliases []alias) error {
	written := map[string]bool{} // as paths in the file system
	var patterns [][]string
	for _, pattern := range e.patterns {
		for _, choice := range exclude.Choices(pattern) {
			for _, names := range e.paths.fullPaths(exclude.Bare(choice)) {
				written[path.Join(names...)] = true
				patterns = append(patterns, names)
			}
		}
	}
	tree := components(e.paths.fromRoot)
	for _, a := range aliases {
		through := e.meantThrough(a, patterns)
		if a.inSilent || a.silent && len(through) > 0 {
			return fmt.Errorf("an exclusion may cover files in %q, on the way to which a mount does not answer: "+
				"see capstan health, or unmount it", a.point)
		}
		for _, meant := range through {
			below, inTree := cutMatching(meant, tree)
			isCovered := inTree && len(below) > 0 && e.rules.Covers(path.Join(below...), true)
			if inTree && !isCovered && !written[path.Join(meant...)] {
				return fmt.Errorf("an exclusion covers files in %q, which is a bind mount of %q: exclude %q too",
					a.point, a.shown, "/"+path.Join(meant...))
			}
		}
	}
	return nil
}

// meantThrough translates the patterns that lead through an alias to paths in the file system.
func (e Exemptions) meantThrough(a alias, patterns [][]string) (meant [][]string) {
	shown, names := components(a.shown), [][]string{components(a.hidden)}
	if _, holdsTree := cutNames(components(e.paths.resolved), components(a.point)); !holdsTree { // else addTo has done it
		names = append(names, components(a.point))
	}
	below, inTree := cutNames(components(a.hidden), components(e.paths.fromRoot))
	if inTree && len(below) > 0 && e.rules.Covers(path.Join(below...), true) {
		meant = append(meant, shown)
	}
	for _, name := range names {
		for _, pattern := range patterns {
			if rest, leadsThere := cutMatching(pattern, name); leadsThere && len(name) > 0 && len(pattern) >= len(name) {
				meant = append(meant, slices.Concat(shown, rest))
			}
		}
	}
	return meant
}

// fullPaths returns the ways to read a pattern with a slash as a whole path, of this host or of the file system.
func (t treePaths) fullPaths(pattern string) (all [][]string) {
	names := components(pattern)
	if !strings.Contains(strings.TrimSuffix(pattern, "/"), "/") || strings.Trim(pattern, "/*") == "" {
		return nil
	}
	all = append(all, slices.Concat(components(t.fromRoot), names))
	if path.IsAbs(pattern) {
		all = append(all, names)
		if inside := t.inFileSystem(names); inside != nil {
			all = append(all, inside)
		}
	}
	return all
}

// cutMatching returns the rest of a pattern whose first names match a path. A pattern that ends above the path matches too.
func cutMatching(pattern, names []string) (rest []string, matches bool) {
	n := min(len(pattern), len(names))
	for i := range n {
		if pattern[i] == names[i] {
			continue
		} else if !strings.ContainsAny(pattern[i], `*?[\`) {
			return nil, false
		}
		if matches, err := fnmatch.Match(pattern[i], names[i]); err != nil || !matches {
			return nil, false
		}
	}
	return pattern[n:], true
}
