package treecopy

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

const (
	pathSetBytes = 16 << 20
	nodeBytes    = 128 // besides its name
	maxPathNames = 256 // a deeper path is replaced by its ancestor
)

// PathSet is a set of paths with bounded memory. When it is full, the directory with most members stands
// for all that lies below it. Its zero value is empty, and Add is safe for concurrent use.
type PathSet struct {
	mu   sync.Mutex
	root pathNode
}

// pathNode is a member, or an ancestor of one. A nil node is neither.
type pathNode struct {
	children map[string]*pathNode
	member   bool
	below    bool // all that lies below it is a member too
	bytes    int  // of the nodes below it
}

// Add takes a path from the root, which is empty for the root itself.
func (s *PathSet) Add(path string, below bool) {
	names := nofollow.Names(path)
	if len(names) > maxPathNames {
		names, below = names[:maxPathNames], true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.root.add(names, below)
	for s.root.bytes > pathSetBytes {
		s.root.fold()
	}
}

func (n *pathNode) add(names []string, below bool) {
	switch {
	case n.below:
	case len(names) == 0 && below:
		*n = pathNode{member: true, below: true}
	case len(names) == 0:
		n.member = true
	default:
		child := n.children[names[0]]
		if child == nil {
			if n.children == nil {
				n.children = map[string]*pathNode{}
			}
			child = &pathNode{}
			n.children[strings.Clone(names[0])] = child
			n.bytes += nodeBytes + len(names[0])
		}
		before := child.bytes
		child.add(names[1:], below)
		n.bytes += child.bytes - before
	}
}

// fold makes the set smaller. It prefers a subdirectory that has a fair part of the members.
func (n *pathNode) fold() {
	const fairPart = 64
	var largest *pathNode
	for _, child := range n.children {
		if largest == nil || child.bytes > largest.bytes {
			largest = child
		}
	}
	if largest == nil || largest.bytes <= n.bytes/fairPart {
		*n = pathNode{member: true, below: true}
		return
	}
	before := largest.bytes
	largest.fold()
	n.bytes += largest.bytes - before
}

// IsEmpty reports whether it has no member.
func (s *PathSet) IsEmpty() bool { return s == nil || !s.root.member && len(s.root.children) == 0 }

// IsEverything reports whether the whole tree is in it.
func (s *PathSet) IsEverything() bool { return s != nil && s.root.below }

// Paths lists the members in order. The root is ".", and those that include all below them end in a slash.
func (s *PathSet) Paths() (paths []string) {
	var visit func(n *pathNode, path string)
	visit = func(n *pathNode, path string) {
		if name := strings.TrimPrefix(path, "./"); n.below {
			paths = append(paths, name+"/")
		} else if n.member {
			paths = append(paths, name)
		}
		for _, name := range n.names() {
			visit(n.children[name], path+"/"+name)
		}
	}
	if s != nil {
		visit(&s.root, ".")
	}
	return paths
}

// AddAll takes the result of Paths.
func (s *PathSet) AddAll(paths []string) {
	for _, path := range paths {
		s.Add(path, strings.HasSuffix(path, "/"))
	}
}

// Encode folds the set until its Paths, each with a NUL behind it, fit so many bytes.
func (s *PathSet) Encode(limit int) string {
	for s.root.bytes > 4*limit { // cheaper than encoding it each time
		s.root.fold()
	}
	for {
		text := strings.Join(s.Paths(), "\x00") + "\x00"
		if len(text) <= limit || s.root.below {
			return text
		}
		s.root.fold()
	}
}

// DecodePaths is the inverse.
func DecodePaths(text string) *PathSet {
	s := &PathSet{}
	s.AddAll(strings.FieldsFunc(text, func(r rune) bool { return r == 0 }))
	return s
}

func (s *PathSet) top() *pathNode {
	if s == nil {
		return nil
	}
	return &s.root
}

func (n *pathNode) child(name string) *pathNode {
	if n == nil || n.below {
		return n
	}
	return n.children[name]
}

func (n *pathNode) names() []string {
	if n == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(n.children))
}

func (n *pathNode) isMember() bool { return n != nil && n.member }
func (n *pathNode) isAll() bool    { return n != nil && n.below }
