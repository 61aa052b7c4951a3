package exclude

import (
	"path"
	"slices"
	"strings"
	"sync/atomic"
)

// A name that need not exist may be misspelt all the same, as in /scratch/*/evns. A Trial finds that out with a
// pattern that has a wildcard in the place of the name, and compares what stands there in each match.

// anyLongName matches the names that IsSlipFor judges. A plain * would be special at the top of a tree.
const anyLongName = "???*"

// A nearName limits an observing rule to the entries that have a directory of nearly that name on their path.
type nearName struct {
	written string
	fromEnd int  // of the pattern; 0 is its last name
	alone   bool // it is the pattern's only name
	found   atomic.Pointer[string]
}

// DoubtSpelling makes the next Trial look for directories whose names are nearly those in the rule.
func (r *Rule) DoubtSpelling() {
	pattern := Bare(Plain(r.Text))
	if strings.ContainsAny(pattern, `\{[`) || strings.Contains(pattern, "**") {
		return
	}
	names, first := namesOf(pattern), 0
	if path.IsAbs(pattern) { // Paths checks what precedes the first wildcard
		_, rest := splitAtWildcard(pattern)
		first = len(names) - len(rest)
	}
	for i := first; i < len(names); i++ {
		if !isLiteral(names[i]) {
			continue
		}
		near := &nearName{written: names[i], fromEnd: len(names) - 1 - i, alone: len(names) == 1}
		r.doubts = append(r.doubts, doubt{patterns: []string{near.replaced(pattern, anyLongName)}, near: near, advice: "correct the name"})
	}
}

// replaced returns a pattern with another name in the place of this one.
func (n *nearName) replaced(pattern, name string) string {
	withoutSlash := strings.TrimSuffix(pattern, "/")
	names := strings.Split(withoutSlash, "/")
	names[len(names)-1-n.fromEnd] = name
	return strings.Join(names, "/") + pattern[len(withoutSlash):]
}

// in returns the name of the directory in an entry's path for which this name may be a slip, or "".
func (n *nearName) in(entry string, isDir bool) string {
	if n.fromEnd == 0 && !isDir {
		return ""
	}
	for range n.fromEnd {
		entry = path.Dir(entry)
	}
	name := path.Base(entry)
	if n.alone && len(name) != len(n.written) { // env, venv and .venv are all usual
		return ""
	}
	if !IsSlipFor(n.written, name) {
		return ""
	}
	return name
}

// observe notes whether an observing rule matches an entry.
func (r *Rule) observe(name, entry string, isDir bool) {
	found := ""
	if r.near != nil {
		if found = r.near.in(entry, isDir); found == "" {
			return
		}
	}
	if !r.matches(name, entry, isDir) {
		return
	}
	if r.near != nil {
		r.near.found.CompareAndSwap(nil, &found)
	}
	r.matched.Store(true)
}

// meaning returns the pattern that an observing rule has found to be meant.
func (r *Rule) meaning() string {
	if r.near == nil {
		return r.Text
	}
	return r.near.replaced(r.Text, *r.near.found.Load())
}

// CheckSpelling is the part of Check for a command that deletes nothing. It refuses a path that leads nowhere only
// if a directory of nearly that name holds something that is in danger.
func (p Paths) CheckSpelling(patterns []string) error {
	c := &checker{Paths: p, listings: map[string][]string{}}
	for _, pattern := range slices.DeleteFunc(slices.Clone(patterns), func(pattern string) bool { return !path.IsAbs(Bare(pattern)) }) {
		fixed, rest := splitAtWildcard(Bare(pattern))
		at, _ := c.nearest(fixed)
		if at == fixed {
			continue
		}
		names := namesOf(strings.TrimPrefix(fixed, at))
		missing := path.Join(at, names[0])
		meant := c.similar(missing, append(names[1:], rest...), nil)
		if meant != "" && c.find(path.Join(at, meant, path.Join(names[1:]...))).Exists {
			return &Void{first: misspelt(pattern, missing, meant)}
		}
	}
	return c.err
}
