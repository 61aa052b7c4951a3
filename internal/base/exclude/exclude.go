// Package exclude matches the entries of a tree against the patterns of rsync's --exclude.
//
// A pattern that is missed lets a command delete files. So a pattern also excludes what it did in
// version 0.4.0 (former.go), and a List reports where that differs from rsync (glob.go). A path that
// leads nowhere stops the command (paths.go), and so does a slip that the tree reveals (slips.go).
package exclude

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
)

// filterRule matches the rules of rsync that do something else than exclude, or that need --filter.
var filterRule = regexp.MustCompile(`^(!$|([+P.:]|[-+][,/!Csrpx]+|exclude|include|protect|hide|merge|dir-merge) )`)

// List is a set of rules. The zero value excludes nothing. Its methods may be called concurrently.
type List []*Rule

// Rule is what a user wrote. It excludes the entries that any of its patterns matches.
type Rule struct {
	Text     string
	Optional bool // it need not match anything
	HasPlain bool // its patterns include the Plain form of Text

	observes bool                          // it only notes a match with an entry that no other rule excludes
	visit    func(path string, isDir bool) // if set, it receives each such entry

	globs  []glob
	former []formerPattern

	matched    atomic.Bool
	formerOnly atomic.Pointer[string] // a path that rsync would not have excluded
	doubts     []doubt                // that its command has added
}

// Parse makes a rule of each pattern.
func Parse(patterns []string) (list List, _ error) {
	var budget Budget
	for _, text := range patterns {
		if err := budget.Take(text); err != nil {
			return nil, err
		}
		rule := &Rule{Text: text}
		if err := addWithChoices(rule, (*Rule).Add); err != nil {
			return nil, err
		}
		list = append(list, rule)
	}
	return list, nil
}

// Bare returns a pattern without the mark of an exclude rule.
func Bare(pattern string) string { return strings.TrimPrefix(pattern, "- ") }

// Add adds a pattern. It refuses one that it does not understand, or that could never match.
func (r *Rule) Add(pattern string) error {
	g, err := compile(Bare(pattern))
	if err := errors.Join(err, checkForm(pattern)); err != nil {
		return fmt.Errorf("the pattern %.200q: %w", r.Text, err)
	}
	r.globs = append(r.globs, g)
	r.globs = append(r.globs, withPlainBrackets(Bare(pattern))...)
	if former, valid := parseFormer(pattern); valid {
		r.former = append(r.former, former)
	}
	return nil
}

func checkForm(pattern string) error {
	if filterRule.MatchString(pattern) {
		return errors.New(`of rsync's rules only "- PATTERN" is understood; if this is a name, put "- " before it`)
	}
	for name := range strings.SplitSeq(strings.TrimPrefix(strings.TrimSuffix(Bare(pattern), "/"), "/"), "/") {
		if name == "" || name == "." || name == ".." {
			return errors.New(`an empty name, "." or ".." matches nothing: write /NAME for an entry at the top`)
		}
	}
	return nil
}

// AddPath adds a pattern for whole paths, in which the tree's root has the clean path top. It
// reports whether the pattern matches that root or a directory above it.
func (r *Rule) AddPath(pattern, top string) (coversTree bool, _ error) {
	pattern = "/" + strings.TrimPrefix(pattern, "/")
	g, err := compile(pattern)
	if err != nil {
		return false, fmt.Errorf("the pattern %.200q: %w", r.Text, err)
	}
	globs := append(withPlainBrackets(pattern), g)
	former, valid := parseFormer(pattern)
	above := ""
	for name := range strings.FieldsFuncSeq(top, func(c rune) bool { return c == '/' }) {
		matches := slices.ContainsFunc(globs, func(g glob) bool { return g.matches(above+name, true) }) ||
			valid && former.matches(name, above+name, true)
		if matches && name != ".." {
			return true, nil
		}
		above += name + "/"
	}
	for _, g := range globs {
		g.prefix = above
		r.globs = append(r.globs, g)
	}
	if valid {
		former.prefix = above
		r.former = append(r.former, former)
	}
	return false, nil
}

// Has reports whether an entry is excluded. pathOf gives its path from the root.
func (l List) Has(name string, isDir bool, pathOf func(name string) string) (excluded bool) {
	if len(l) == 0 {
		return false
	}
	path := pathOf(name)
	for _, r := range l {
		if !r.observes && slices.ContainsFunc(r.globs, func(g glob) bool { return g.matches(path, isDir) }) {
			r.matched.Store(true)
			excluded = true
		}
	}
	if excluded {
		return true
	}
	for _, r := range l {
		if !r.observes && slices.ContainsFunc(r.former, func(p formerPattern) bool { return p.matches(name, path, isDir) }) {
			r.matched.Store(true)
			r.formerOnly.CompareAndSwap(nil, new(path))
			excluded = true
		}
	}
	for _, r := range l {
		switch {
		case !r.observes || excluded:
		case r.visit != nil:
			r.visit(path, isDir)
		case r.matches(name, path, isDir):
			r.matched.Store(true)
		}
	}
	return excluded
}

func (r *Rule) matches(name, path string, isDir bool) bool {
	return slices.ContainsFunc(r.globs, func(g glob) bool { return g.matches(path, isDir) }) ||
		slices.ContainsFunc(r.former, func(p formerPattern) bool { return p.matches(name, path, isDir) })
}

// Covers reports whether the entry at a path from the root, or a directory above it, is excluded. Unlike Has, it
// does not count as a match.
func (l List) Covers(path string, isDir bool) bool {
	names := strings.Split(path, "/")
	for i, name := range names {
		above := strings.Join(names[:i+1], "/")
		dir := isDir || i < len(names)-1
		for _, r := range l {
			if !r.observes && r.matches(name, above, dir) {
				return true
			}
		}
	}
	return false
}

// Warnings names the rules that have matched nothing so far, or more than they would in rsync.
func (l List) Warnings() (warnings []string) {
	for _, r := range l {
		if path := r.formerOnly.Load(); path != nil {
			warnings = append(warnings, fmt.Sprintf("the pattern %q excludes %q as in version 0.4.0, which rsync would not", r.Text, *path))
		} else if !r.matched.Load() && !r.Optional {
			warnings = append(warnings, fmt.Sprintf("the pattern %q matched nothing", r.Text))
		}
	}
	return warnings
}
