package exclude

import (
	"path"
	"slices"
	"strings"
	"sync"
)

const (
	// maxNearNames limits the names that are kept in the place of one.
	maxNearNames = 16
	// maxNearBytes is the longest name whose spelling is tried.
	maxNearBytes = 64
	// anyLongName matches the names that IsSlipFor judges. A plain * would be special at the top of a tree.
	anyLongName = "???*"
)

// A nearName is a name in a pattern that may be misspelt.
type nearName struct {
	pattern string // as it was written
	name    string
	fromEnd int // 0 is the pattern's last name

	written *Rule
	// widened returns a rule that has a wildcard in the place of the name, or nil if the command refuses that.
	widened func() *Rule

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
		if isLiteral(names[i]) && len(names[i]) <= maxNearBytes {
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

// try notes the name of a directory on an entry's path, if the pattern would match the entry with that name.
func (n *nearName) try(directory, entry string, isDir bool) {
	if n.written.matched.Load() || !IsSlipFor(n.name, directory) || !isLiteral(directory) {
		return
	}
	if rule := n.widened(); rule == nil || !rule.matches(path.Base(entry), entry, isDir) {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.found) < maxNearNames && !slices.Contains(n.found, directory) {
		n.found = append(n.found, directory)
	}
}

// nearIndex finds the names that a directory's may be a slip for, in a time that does not depend on their number.
type nearIndex struct {
	byKey   map[nearKey][]*nearName
	deepest int // of their fromEnd
}

type nearKey struct {
	shortened string
	fromEnd   int
}

// shortenings returns a name in lower case, and that without each of its letters. Two names of which one is a slip
// for the other share one of these.
func shortenings(name string) []string {
	letters := []rune(strings.ToLower(name))
	all := []string{string(letters)}
	for i := range letters {
		all = append(all, string(letters[:i])+string(letters[i+1:]))
	}
	return slices.Compact(all)
}

func (x *nearIndex) add(n *nearName) {
	x.deepest = max(x.deepest, n.fromEnd)
	for _, shortened := range shortenings(n.name) {
		key := nearKey{shortened, n.fromEnd}
		x.byKey[key] = append(x.byKey[key], n)
	}
}

// visit tries the directories on an entry's path, which may reach above the tree's top.
func (x *nearIndex) visit(top, entry string, isDir bool) {
	names := namesOf(path.Join(top, entry))
	for fromEnd := range min(x.deepest+1, len(names)) {
		directory := names[len(names)-1-fromEnd]
		if fromEnd == 0 && !isDir || len(directory) > 2*maxNearBytes {
			continue
		}
		for _, shortened := range shortenings(directory) {
			for _, n := range x.byKey[nearKey{shortened, fromEnd}] {
				n.try(directory, entry, isDir)
			}
		}
	}
}
