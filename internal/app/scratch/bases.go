package scratch

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// treePaths are the paths by which a pattern may name the purged directory.
type treePaths struct {
	given, absolute, resolved string
	fromRoot                  string // of the file system; empty if it is not known
}

func pathsOf(tree, absolute, fromRoot string) treePaths {
	paths := treePaths{given: filepath.Clean(tree), absolute: absolute, resolved: absolute, fromRoot: fromRoot}
	if resolved, err := filepath.EvalSymlinks(absolute); err == nil { // with --direct it need not exist here
		paths.resolved = resolved
	}
	return paths
}

// otherBases lists the further paths of the tree that a relative pattern may begin with. It may count from any
// directory above the tree.
func (t treePaths) otherBases(pattern string) (tops []string) {
	first, _, _ := strings.Cut(pattern, "/")
	for _, path := range []string{t.absolute, t.resolved, t.fromRoot} {
		names := components(path)
		for i, name := range names {
			top := strings.Join(names[i:], "/")
			if (name == first || strings.ContainsAny(first, "*?[{")) && top != t.given && !slices.Contains(tops, top) {
				tops = append(tops, top)
			}
		}
	}
	return tops
}

// addOtherBases adds a relative pattern of several names for each of those. To keep the whole tree, the pattern needs two
// names without a star: data/* is not meant to keep all that is in /data.
func (t treePaths) addOtherBases(rule *exclude.Rule, pattern string) (coversTree bool, _ error) {
	names := components(pattern)
	isSpecific := len(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return strings.Contains(name, "*") })) > 1
	for _, top := range t.otherBases(pattern) {
		below := strings.Join(names[min(len(components(top)), len(names)):], "/")
		if len(names) < 2 || below != "" && strings.Trim(below, "*/") == "" && !isSpecific {
			continue
		}
		covers, err := rule.AddPath(pattern, top)
		if covers && (isSpecific || !strings.Contains(names[0], "*")) || err != nil {
			return covers, err
		}
	}
	return false, nil
}

// addTo adds a pattern as rsync reads it, and as a path that leads into the tree.
func (t treePaths) addTo(rule *exclude.Rule, pattern string) (coversTree bool, _ error) {
	bare := exclude.Bare(pattern)
	tops := []string{t.given}
	if filepath.IsAbs(bare) {
		tops = []string{t.absolute}
		if t.fromRoot != "" && t.fromRoot != "/" && t.fromRoot != t.absolute {
			tops = append(tops, t.fromRoot)
		}
	}
	// The tree's own path is compared as it stands, since it may contain wildcards or "..".
	for _, top := range tops {
		if strings.TrimSuffix(bare, "/") == top {
			return true, nil
		}
		if below, inTree := strings.CutPrefix(bare, top+"/"); inTree {
			if err := rule.Add("/" + below); err != nil || strings.HasPrefix(bare, "../") {
				return false, err
			}
		}
	}
	if err := rule.Add(pattern); err != nil {
		return false, err
	}
	if !filepath.IsAbs(bare) {
		if covers, err := t.addOtherBases(rule, bare); covers || err != nil {
			return covers, err
		}
	}
	if strings.Trim(bare, "/*") == "" || filepath.IsAbs(bare) != filepath.IsAbs(tops[0]) || tops[0] == "." {
		return false, nil // it is no path: /*/ stands for the directories at the top
	}
	for _, top := range tops {
		if covers, err := rule.AddPath(bare, top); covers || err != nil || !filepath.IsAbs(bare) {
			return covers, err
		}
	}
	if resolved := t.resolve(bare); resolved != bare || t.resolved != t.absolute {
		return rule.AddPath(resolved, t.resolved)
	}
	return false, nil
}

// resolve follows the symbolic links by which a full path reaches the tree, as /scratch often is
// one. It follows none within the tree, where users make them.
func (t treePaths) resolve(pattern string) string {
	dir := "/"
	rest := pattern[1:]
	for rest != "" && !strings.HasPrefix(dir+"/", t.resolved+"/") {
		name, after, _ := strings.Cut(rest, "/")
		next, err := filepath.EvalSymlinks(filepath.Join(dir, name))
		if err != nil { // a wildcard, or no path of this host
			break
		}
		dir, rest = next, after
	}
	return strings.TrimSuffix(dir, "/") + "/" + rest
}
