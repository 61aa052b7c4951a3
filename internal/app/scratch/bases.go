package scratch

import (
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// treePaths are the paths by which a pattern may name the purged directory.
type treePaths struct {
	given, absolute, resolved string
	// others count from the working directory, or from the root of the file system.
	others []string
}

func pathsOf(tree, absolute string) treePaths {
	paths := treePaths{given: filepath.Clean(tree), absolute: absolute, resolved: absolute}
	if resolved, err := filepath.EvalSymlinks(absolute); err == nil { // with --direct it need not exist here
		paths.resolved = resolved
	}
	return paths
}

// addOtherBases adds a pattern that begins like one of the other paths. A plain name is no path.
func (t treePaths) addOtherBases(rule *exclude.Rule, pattern string) (coversTree bool, _ error) {
	first := func(path string) string {
		name, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
		return name
	}
	for _, top := range t.others {
		alike := filepath.IsAbs(top) == filepath.IsAbs(pattern) && first(top) == first(pattern)
		if !alike || top == t.given || top == t.absolute || !strings.Contains(strings.TrimSuffix(pattern, "/"), "/") {
			continue
		}
		if covers, err := rule.AddPath(pattern, top); covers || err != nil {
			return covers, err
		}
	}
	return false, nil
}

// addTo adds a pattern as rsync reads it, and as a path that leads into the tree.
func (t treePaths) addTo(rule *exclude.Rule, pattern string) (coversTree bool, _ error) {
	bare := exclude.Bare(pattern)
	top := t.given
	if filepath.IsAbs(bare) {
		top = t.absolute
	}
	// The tree's own path is compared as it stands, since it may contain wildcards or "..".
	if strings.TrimSuffix(bare, "/") == top {
		return true, nil
	}
	if below, inTree := strings.CutPrefix(bare, top+"/"); inTree {
		if err := rule.Add("/" + below); err != nil || strings.HasPrefix(bare, "../") {
			return false, err
		}
	}
	if err := rule.Add(pattern); err != nil {
		return false, err
	}
	if covers, err := t.addOtherBases(rule, bare); covers || err != nil {
		return covers, err
	}
	if strings.Trim(bare, "/*") == "" || filepath.IsAbs(bare) != filepath.IsAbs(top) || top == "." {
		return false, nil // it is no path: /*/ stands for the directories at the top
	}
	if covers, err := rule.AddPath(bare, top); covers || err != nil || !filepath.IsAbs(bare) {
		return covers, err
	}
	if resolved := t.resolve(bare); resolved != bare || t.resolved != top {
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
