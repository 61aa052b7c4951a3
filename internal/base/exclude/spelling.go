package exclude

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
)

// A name that need not exist may be misspelt all the same, as in /scratch/*/evns. But it may as well be right, beside
// a directory of nearly that name which any user can make. So a command neither refuses such a pattern nor trusts it.
// While the pattern matches nothing, the command keeps what it would match with that directory's name.

const (
	// maxSpellings limits the patterns and choices whose spelling is tried.
	maxSpellings = 1000
	// maxNearNames limits the names that are kept in the place of one.
	maxNearNames = 16
	// anyLongName matches the names that IsSlipFor judges. A plain * would be special at the top of a tree.
	anyLongName = "???*"
)

// A nearName narrows an observing rule, which has a wildcard in the place of this name.
type nearName struct {
	pattern string // as it was written
	name    string
	fromEnd int    // 0 is the pattern's last name
	top     string // see NewSpelling

	mu    sync.Mutex
	found []string
}

// nearNames returns the names of a pattern that nothing else checks.
func nearNames(pattern string) (all []*nearName) {
	names, first := namesOf(pattern), 0
	if path.IsAbs(pattern) { // Paths checks what precedes the first wildcard
		_, rest := splitAtWildcard(pattern)
		first = len(names) - len(rest)
	}
	// The place of a name before ** is not known.
	for i := len(names) - 1; i >= first && !strings.Contains(names[i], "**"); i-- {
		if isLiteral(names[i]) {
			all = append(all, &nearName{pattern: pattern, name: names[i], fromEnd: len(names) - 1 - i})
		}
	}
	return all
}

// replacedBy returns the pattern with another name in the place of this one.
func (n *nearName) replacedBy(name string) string {
	withoutSlash := strings.TrimSuffix(n.pattern, "/")
	names := strings.Split(withoutSlash, "/")
	names[len(names)-1-n.fromEnd] = name
	return strings.Join(names, "/") + n.pattern[len(withoutSlash):]
}

// in returns the name of the directory in an entry's path for which this name may be a slip, or "".
func (n *nearName) in(entry string, isDir bool) string {
	if n.fromEnd == 0 && !isDir {
		return ""
	}
	if n.fromEnd > strings.Count(entry, "/") {
		entry = path.Join(n.top, entry)
	}
	for range n.fromEnd {
		entry = path.Dir(entry)
	}
	if name := path.Base(entry); IsSlipFor(n.name, name) && isLiteral(name) {
		return name
	}
	return ""
}

func (n *nearName) note(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.found) < maxNearNames && !slices.Contains(n.found, name) {
		n.found = append(n.found, name)
	}
}

// observe notes whether an observing rule matches an entry.
func (r *Rule) observe(name, entry string, isDir bool) {
	if r.near == nil {
		if r.matches(name, entry, isDir) {
			r.matched.Store(true)
		}
	} else if found := r.near.in(entry, isDir); found != "" && r.matches(name, entry, isDir) {
		r.near.note(found)
	}
}

// Spelling is the walk that looks for directories whose names are nearly those in some rules.
type Spelling struct {
	// Rules exclude what the tried ones do. The walk must ask their Has about each entry.
	Rules List

	add     func(*Rule, string) error
	top     string
	tried   []triedPattern
	untried int
}

// triedPattern is a rule, or one of its choices.
type triedPattern struct {
	written  *Rule
	names    []*nearName
	isChoice bool
}

// NewSpelling returns nil if no rule has a name to try. Add gives a rule a pattern, as the command would. If
// patterns may begin above the tree, top is its path.
func NewSpelling(rules List, top string, add func(*Rule, string) error) *Spelling {
	s := &Spelling{Rules: slices.Clone(rules), add: add, top: top}
	for _, rule := range rules {
		pattern := Bare(Plain(rule.Text))
		if rule.Optional || checkCost(pattern) != nil {
			continue
		}
		choices := Choices(pattern)
		for _, choice := range choices {
			s.try(rule, strings.TrimSuffix(choice, "/**"), len(choices) > 1)
		}
	}
	if len(s.tried) == 0 {
		return nil
	}
	return s
}

func (s *Spelling) try(written *Rule, pattern string, isChoice bool) {
	names := nearNames(pattern)
	if len(names) == 0 {
		return
	}
	if len(s.tried) == maxSpellings {
		s.untried++
		return
	}
	if isChoice { // the other choices may match all the same
		if written = (&Rule{Text: pattern, Optional: true}); s.add(written, pattern) != nil {
			return
		}
		s.Rules = append(s.Rules, written)
	}
	for _, near := range names {
		near.top = s.top
		other := &Rule{Text: near.replacedBy(anyLongName), Optional: true, observes: true, near: near}
		if s.add(other, other.Text) == nil {
			s.Rules = append(s.Rules, other)
		}
	}
	s.tried = append(s.tried, triedPattern{written, names, isChoice})
}

// Settled reports whether the rest of the walk can change nothing, because each pattern has matched.
func (s *Spelling) Settled() bool {
	return !slices.ContainsFunc(s.tried, func(p triedPattern) bool { return !p.written.matched.Load() })
}

// Corrections follows the walk. It returns the rules that the patterns without a match may stand for.
func (s *Spelling) Corrections() (rules List, warnings []string, _ error) {
	for _, p := range s.tried {
		if p.written.matched.Load() {
			continue
		}
		if p.isChoice {
			warnings = append(warnings, fmt.Sprintf("the choice %q matched nothing", p.written.Text))
		}
		for _, near := range p.names {
			for _, name := range slices.Sorted(slices.Values(near.found)) {
				rule := &Rule{Text: near.replacedBy(name), Optional: true}
				if err := s.add(rule, "- "+rule.Text); err != nil { // the name may look like one of rsync's rules
					return nil, nil, err
				}
				rules = append(rules, rule)
				warnings = append(warnings, fmt.Sprintf("%q may be misspelt, so what %q matches is kept too: "+
					"correct the name, or write `%s` if it is right", near.pattern, rule.Text, near.replacedBy(inClass(near.name))))
			}
		}
	}
	if s.untried > 0 {
		warnings = append(warnings, fmt.Sprintf("the spelling of %d patterns after the first %d is not checked", s.untried, maxSpellings))
	}
	return rules, warnings, nil
}

// inClass returns a pattern for only that name, which is not literal. Unlike a backslash, it survives the file of a job.
func inClass(name string) string {
	i := strings.IndexFunc(name, func(c rune) bool { return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' })
	if i < 0 {
		return `\` + name
	}
	return name[:i] + "[" + name[i:i+1] + "]" + name[i+1:]
}

// CheckSpelling is the part of Check for a command that deletes nothing. It refuses a path that leads nowhere only
// if its rest exists in a directory of nearly that name, and is in danger there. A failed lookup is no such evidence.
func (p Paths) CheckSpelling(patterns []string) error {
	c := &checker{Paths: p, listings: map[string][]string{}}
	for _, pattern := range patterns {
		for _, choice := range Choices(Bare(pattern)) {
			c.err = nil
			if missing, meant := c.misspeltDirectory(choice); meant != "" && c.err == nil {
				return &Void{first: misspelt(pattern, missing, meant)}
			}
		}
	}
	return nil
}

func (c *checker) misspeltDirectory(pattern string) (missing, meant string) {
	fixed, rest := splitAtWildcard(pattern)
	isAlone := !slices.ContainsFunc(namesOf(pattern)[1:], isLiteral) // /proc is no slip for /proj
	if !path.IsAbs(pattern) || isAlone || fixed == "/" || path.Dir(fixed) != "/" && c.Rules.Covers(path.Dir(fixed)[1:], true) {
		return "", ""
	}
	at, _ := c.nearest(fixed)
	if at == fixed {
		return "", ""
	}
	names := namesOf(strings.TrimPrefix(fixed, at))
	missing = path.Join(at, names[0])
	meant = c.similar(missing, append(names[1:], rest...), nil)
	if meant == "" || !c.find(path.Join(at, meant, path.Join(names[1:]...))).Exists {
		return "", ""
	}
	return missing, meant
}
