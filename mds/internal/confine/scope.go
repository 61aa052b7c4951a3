package confine

import "strings"

// Scope is the path of a key, as its components. It is matched by name at every request, so a
// directory leaves the scope when it is renamed out of it.
type Scope []string

// ParseScope splits a clean path.
func ParseScope(path string) Scope {
	return strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
}

func (s Scope) String() string { return "/" + strings.Join(s, "/") }

// Position says where an inode lies relative to a Scope. From Root on it counts the components that
// the inode's path has matched: an ancestor has fewer than the scope, and all below it have one more.
type Position int32

// Positions.
const (
	Root    Position = -iota
	Outside          // neither in the scope nor above it
	Gone             // there is no such inode, or it was unlinked outside the scope
	Unknown          // it is moving between ranks, or a rank has not answered
)

// Below is the position of everything under the scope's directory.
func (s Scope) Below() Position { return Position(len(s) + 1) }

// Contains reports whether p is the scope's directory or lies below it.
func (s Scope) Contains(p Position) bool { return int(p) >= len(s) }

// Child is the position of an entry of the directory at p.
func (s Scope) Child(p Position, name string) Position {
	switch {
	case p < Root:
		return p
	case s.Contains(p):
		return s.Below()
	case s[p] == name:
		return p + 1
	}
	return Outside
}

// Descend follows names from the directory at p. The last name comes first.
func (s Scope) Descend(p Position, reversed []string) Position {
	for i := len(reversed) - 1; i >= 0; i-- {
		p = s.Child(p, reversed[i])
	}
	return p
}

// Locate is the position of an absolute path.
func (s Scope) Locate(path string) Position {
	p := Root
	for _, name := range ParseScope(path) {
		p = s.Child(p, name)
	}
	return p
}
