package exclude

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// An exclusion that begins with a slash is a path, and a path must lead somewhere. That is the guard against a
// misspelt name, another host's mountpoint and a directory that was renamed. No command can tell these from a
// path that is only out of date, so a void path passes only if it cannot be meant for the tree.

// Place says where a path lies, as seen from the tree that a command changes.
type Place int

const (
	InTree     Place = iota // which includes its top
	AboveTree               // on the way from the root to the top
	Elsewhere               // in another part of the file system
	OutOfReach              // of the caller's key, so that nobody can tell whether it exists
)

// Entry is what a path leads to, without following a symbolic link. The zero value stands for nothing.
type Entry struct {
	Exists, IsDir bool
	Link          string // the target of a symbolic link
	Trusted       bool   // the link is not one that any user could have made, to stop the command
	Place         Place
	Below         string // the path from the top, if it is InTree
}

// Paths checks the exclusions of a command before it deletes anything.
type Paths struct {
	// Find looks up a clean path without wildcards, from each base that the command tries.
	Find func(path string) (Entry, error)
	// Names lists the directory at such a path, if there is one.
	Names func(dir string) ([]string, error)
	// Spares, if set, reports whether the command would delete nothing at or below an entry of the tree.
	Spares func(e Entry) bool
	// Needed receives the paths in the tree that the command must leave, because its next check would fail without
	// them: the directories before wildcards, and the symbolic links on the way.
	Needed map[string]bool
	Warn   func(warning string)
	Rules  List
	Top    string // the path of the tree from the root of the file system, if a Place can be other than InTree
	Bases  string // completes "counted from"
}

// Void is the error for exclusions that would not protect what they name.
type Void struct {
	first string
	more  int
}

func (v *Void) Error() string {
	if v.more == 0 {
		return v.first
	}
	return fmt.Sprintf("%s (%d more exclusions have such a fault)", v.first, v.more)
}

// Check takes the readings of each exclusion, with the plainest last. It returns a *Void, or the error of a lookup.
func (p Paths) Check(exclusions [][]string) error {
	c := &checker{Paths: p, listings: map[string][]string{}, links: map[string][]string{}}
	var void *Void
	for _, readings := range exclusions {
		switch fault := c.faultOfLine(readings); {
		case c.err != nil:
			return fmt.Errorf("look for the exclusion %q: %w", readings[0], c.err)
		case fault == "":
		case void == nil:
			void = &Void{first: fault}
		default:
			void.more++
		}
	}
	if void == nil {
		return nil
	}
	return void
}

// A checker is one call of Check.
type checker struct {
	Paths
	listings map[string][]string
	links    map[string][]string // the trusted ones in each directory
	err      error               // of the first lookup that failed, which voids the verdict
}

func (c *checker) find(name string) Entry {
	e, err := c.Find(name)
	c.err = cmp.Or(c.err, err)
	return e
}

func (c *checker) list(dir string) []string {
	names, known := c.listings[dir]
	if !known {
		var err error
		names, err = c.Names(dir)
		c.err = cmp.Or(c.err, err)
		c.listings[dir] = names
	}
	return names
}

// nearest returns the longest beginning of a path that exists.
func (c *checker) nearest(name string) (string, Entry) {
	for ; name != "/"; name = path.Dir(name) {
		if e := c.find(name); e.Exists {
			return name, e
		}
	}
	return name, Entry{Exists: true, IsDir: true, Place: AboveTree}
}

// faultOfLine judges the plainest reading, unless what looks like a comment is part of an entry's name.
func (c *checker) faultOfLine(readings []string) string {
	plain := Bare(readings[len(readings)-1])
	fault := c.fault(plain)
	for _, reading := range readings {
		if reading = Bare(reading); fault != "" && path.IsAbs(reading) && c.differsByAName(reading, plain) {
			return c.fault(reading)
		}
	}
	return fault
}

// differsByAName reports whether an entry matches the first name in which a reading differs from the plain one.
func (c *checker) differsByAName(reading, plain string) bool {
	plainNames := namesOf(plain)
	dir := "/"
	for i, name := range namesOf(reading) {
		if i < len(plainNames) && name == plainNames[i] {
			dir = path.Join(dir, name)
			continue
		}
		rules, invalid := Parse([]string{"/" + name})
		return invalid == nil && slices.ContainsFunc(c.list(dir), func(entry string) bool { return rules.Covers(entry, true) })
	}
	return false
}

func namesOf(pattern string) []string { return strings.Split(strings.Trim(pattern, "/"), "/") }

func isLiteral(name string) bool { return !strings.ContainsAny(name, `*?[{\`) }

// splitAtWildcard returns the path before the first name that has a wildcard, and the names from there on.
func splitAtWildcard(pattern string) (fixed string, rest []string) {
	fixed = "/"
	for rest = namesOf(pattern); len(rest) > 0 && isLiteral(rest[0]); rest = rest[1:] {
		fixed = path.Join(fixed, rest[0])
	}
	return fixed, rest
}

func (c *checker) fault(pattern string) string {
	if fault := c.faultOfJoined(pattern); fault != "" {
		return fault
	}
	if !path.IsAbs(pattern) {
		return c.faultOfChoices(pattern, slices.DeleteFunc(WithChoices(pattern), func(choice string) bool { return !path.IsAbs(choice) }))
	}
	fixed, rest := splitAtWildcard(pattern)
	if choices := Choices(pattern); len(choices) > 1 && !c.find(path.Join(fixed, rest[0])).Exists {
		return c.faultOfChoices(pattern, choices)
	}
	return cmp.Or(c.faultOfPath(pattern), c.faultOfOddName(pattern))
}

func (c *checker) faultOfPath(pattern string) string {
	fixed, rest := splitAtWildcard(pattern)
	at, e := c.nearest(fixed)
	needsDir := len(rest) > 0 || strings.HasSuffix(pattern, "/")
	if c.Needed != nil && e.Place == InTree && (e.Link != "" || at == fixed && len(rest) > 0) {
		c.Needed[e.Below] = true
	}
	switch {
	case e.Link != "":
		target, found := c.follow(fixed)
		if found.Exists && !c.endangers(found, rest) || at == fixed && !found.Exists {
			return ""
		}
		if at == fixed {
			return linked(pattern, fixed, target)
		}
	case at == fixed && (e.IsDir || !needsDir):
		return c.faultOfMatchedLinks(pattern, fixed, rest)
	case len(namesOf(pattern)) == 1: // as /lost+found, it is a name at the top, which may come and go
		return misspelt(pattern, fixed, c.similar(fixed, nil, nil))
	case isLocalFile(pattern):
		return fmt.Sprintf("the exclusion %q is a file of this host, and matches nothing: to read patterns from it, "+
			"write --exclude-from", pattern)
	case c.isForAnotherTree(fixed, at, e):
		return "" // the warning that it matched nothing follows the walk
	}
	return fmt.Sprintf("the exclusion %q matches nothing, because there is no %q, counted from %s and without "+
		"following links: correct the path, or remove the exclusion", pattern, fixed, c.Bases)
}

// isForAnotherTree takes a path that was not found, and the nearest entry on its way. The path must have left the
// way to the tree, and neither a mountpoint before it nor a slip in its next name may explain that.
func (c *checker) isForAnotherTree(missing, at string, nearest Entry) bool {
	if nearest.Place != Elsewhere && (nearest.Place == InTree || c.find(missing).Place != OutOfReach) {
		return false
	}
	for _, end := range endsOf(missing)[1:] {
		if strings.HasPrefix(end+"/", c.Top+"/") || strings.HasPrefix(c.Top, end+"/") {
			return false
		}
		// One name alone, such as a user's, is often in several trees. A path that is out of reach may well exist.
		if len(namesOf(end)) > 1 && nearest.Place == Elsewhere {
			if e := c.find(end); e.Exists && e.Place == InTree && c.endangers(e, nil) {
				return false
			}
		}
	}
	next := namesOf(strings.TrimPrefix(missing, at))
	return c.similar(path.Join(at, next[0]), next[1:], nil) == ""
}

// endsOf returns a path, and what is left of it without each of its beginnings that could be a mountpoint.
func endsOf(name string) (ends []string) {
	for i := range len(name) {
		if name[i] == '/' {
			ends = append(ends, name[i:])
		}
	}
	return ends
}

// follow resolves the symbolic links in a path. A full target is written as some host sees it, so it counts
// without its mountpoint.
func (c *checker) follow(name string) (string, Entry) {
	const maxLinks = 40
	for range maxLinks {
		at, e := c.nearest(name)
		if e.Link == "" && at == name && at != "/" {
			return name, e
		}
		if e.Link == "" {
			break
		}
		target := path.Join(path.Dir(at), e.Link)
		if path.IsAbs(e.Link) {
			ends := endsOf(path.Clean(e.Link))
			target = ends[max(0, slices.IndexFunc(ends, func(end string) bool { return c.find(end).Exists }))]
		}
		name = path.Join(target, name[len(at):])
	}
	return name, Entry{}
}

// endangers reports whether the command may delete what the names in rest stand for below an entry, or else any of it.
func (c *checker) endangers(e Entry, rest []string) bool {
	if e.Place != InTree {
		return e.Place != Elsewhere
	}
	if e.IsDir && len(rest) == 0 {
		rest = []string{"any name"}
	}
	return !c.Rules.Covers(path.Join(e.Below, path.Join(rest...)), e.IsDir) && (c.Spares == nil || !c.Spares(e))
}

func linked(pattern, link, target string) string {
	return fmt.Sprintf("the exclusion %q names the symbolic link %q, and would not keep what that leads to: exclude %q too",
		pattern, link, target)
}

func isLocalFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}
