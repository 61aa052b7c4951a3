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

// maxSpellings limits the names whose spelling is tried.
const maxSpellings = 4000

// Spelling is the walk that looks for directories whose names are nearly those in some rules.
type Spelling struct {
	// Rules exclude what the tried ones do. The walk must ask their Has about each entry.
	Rules List

	add     func(*Rule, string) error
	index   nearIndex
	tried   []triedPattern
	names   int // in those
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
	s := &Spelling{Rules: slices.Clone(rules), add: add, index: nearIndex{byKey: map[nearKey][]*nearName{}}}
	for _, rule := range rules {
		pattern := Bare(Plain(rule.Text))
		if rule.Optional || checkCost(pattern) != nil {
			continue
		}
		choices := Choices(pattern)
		for _, choice := range choices {
			s.try(rule, strings.TrimSuffix(strings.TrimSuffix(choice, "/***"), "/**"), len(choices) > 1)
		}
	}
	if len(s.tried) == 0 {
		return nil
	}
	visit := func(entry string, isDir bool) { s.index.visit(top, entry, isDir) }
	s.Rules = append(s.Rules, &Rule{Optional: true, observes: true, visit: visit})
	return s
}

func (s *Spelling) try(written *Rule, pattern string, isChoice bool) {
	names := nearNames(pattern)
	if len(names) == 0 {
		return
	}
	if s.names+len(names) > maxSpellings {
		s.untried++
		return
	}
	if isChoice { // the other choices may match all the same
		if written = s.ruleOf(pattern); written == nil {
			return
		}
		s.Rules = append(s.Rules, written)
	}
	for _, near := range names {
		near.written = written
		near.widened = sync.OnceValue(func() *Rule { return s.ruleOf(near.replacedBy(anyLongName)) })
		s.index.add(near)
	}
	s.names += len(names)
	s.tried = append(s.tried, triedPattern{written, names, isChoice})
}

// ruleOf returns nil for a pattern that the command refuses, and that no user can therefore have meant.
func (s *Spelling) ruleOf(pattern string) *Rule {
	rule := &Rule{Text: pattern, Optional: true}
	if s.add(rule, "- "+pattern) != nil { // a name may look like one of rsync's rules
		return nil
	}
	return rule
}

// Settled reports whether the rest of the walk can change nothing, because each pattern has matched.
func (s *Spelling) Settled() bool {
	return !slices.ContainsFunc(s.tried, func(p triedPattern) bool { return !p.written.matched.Load() })
}

// Corrections follows the walk. It returns the rules that the patterns without a match may stand for.
func (s *Spelling) Corrections() (rules List, warnings []string) {
	for _, p := range s.tried {
		if p.written.matched.Load() {
			continue
		}
		if p.isChoice {
			warnings = append(warnings, fmt.Sprintf("the choice %q matched nothing", p.written.Text))
		}
		for _, near := range p.names {
			for _, name := range slices.Sorted(slices.Values(near.found)) {
				rule := s.ruleOf(near.replacedBy(name))
				if rule == nil {
					continue
				}
				rules = append(rules, rule)
				warnings = append(warnings, fmt.Sprintf("%q may be misspelt, so nothing that %q matches is deleted: "+
					"correct the name, or write `%s` if it is right", near.pattern, rule.Text, near.replacedBy(inClass(near.name))))
			}
		}
	}
	if s.untried > 0 {
		warnings = append(warnings, fmt.Sprintf("the spelling of %d patterns is not checked, since at most %d names are", s.untried, maxSpellings))
	}
	return rules, warnings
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
