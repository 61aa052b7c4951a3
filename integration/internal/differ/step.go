package differ

import (
	"fmt"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/mixed"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// actor indexes identities. Even actors use mount A and odd ones mount B.
type actor int

const (
	rootA actor = iota
	rootB
)

// Each user has a group with the same number. The first two also share a group.
const (
	user1, user2, user3 = 60001, 60002, 60003
	sharedGroup         = 60010
)

var identities = [...]Identity{
	{0, nil}, {0, nil},
	{user1, []int{sharedGroup}}, {user2, []int{sharedGroup}},
	{user3, nil}, {user1, []int{sharedGroup}},
}

func (a actor) mount() int     { return int(a) % 2 }
func (a actor) String() string { return fmt.Sprintf("%c:%d", 'A'+a.mount(), identities[a].UID) }

// timing says how a step relates to the next one.
type timing int

const (
	inTurn   timing = iota
	racing          // starts together with the next step
	blocking        // may block; its result is collected before the actor's next step
)

// Step is one call. The entry of calls for Op says which fields it uses.
type Step struct {
	Actor    actor
	Timing   timing
	Op       string
	Path     string // relative to the program's directory
	Arg      string // second path, link target or xattr name
	FD       int    // index into the actor's descriptors, from 1
	Flags    int
	Mode     uint32
	UID, GID int
	Off, Len int64
	Fill     byte
	Content  mixed.Kind // of the bytes that Fill stands for
	Value    []byte
	Times    []unix.Timespec
}

func (s Step) String() string { return fmt.Sprintf("%-7v %s", s.Actor, s.Call()) }

// Call describes the step without its actor.
func (s Step) Call() string {
	text := []string{s.Op}
	add := func(used bool, field string) {
		if used {
			text = append(text, field)
		}
	}
	add(s.FD != 0, fmt.Sprint("fd", s.FD))
	add(s.Path != "", s.Path)
	add(s.Arg != "", s.Arg)
	add(s.flagNames() != "", s.flagNames())
	add(s.Mode != 0, fmt.Sprintf("mode=%#o", s.Mode))
	add(s.Op == "chown", fmt.Sprintf("%d:%d", s.UID, s.GID))
	add(s.Off != 0 || s.Len != 0, fmt.Sprintf("off=%d len=%d", s.Off, s.Len))
	add(s.Fill != 0, fmt.Sprintf("fill=%02x", s.Fill))
	add(s.Content != mixed.Constant, fmt.Sprint("content=", s.Content))
	add(s.Value != nil, fmt.Sprintf("value=%x", s.Value))
	add(s.Times != nil, fmt.Sprint(s.Times))
	add(s.Timing == racing, "(races with the next step)")
	add(s.Timing == blocking, "(blocks)")
	return strings.Join(text, " ")
}

func (s Step) flagNames() string {
	switch {
	case s.Op == "open":
		text := [...]string{"O_RDONLY", "O_WRONLY", "O_RDWR"}[s.Flags&unix.O_ACCMODE]
		for i, bit := range []int{unix.O_CREAT, unix.O_EXCL, unix.O_TRUNC, unix.O_APPEND, unix.O_NOFOLLOW} {
			if s.Flags&bit != 0 {
				text += "|O_" + [...]string{"CREAT", "EXCL", "TRUNC", "APPEND", "NOFOLLOW"}[i]
			}
		}
		return text
	case s.Op == "flock" || strings.Contains(s.Op, "etlk"):
		return [...]string{unix.F_RDLCK: "shared", unix.F_WRLCK: "exclusive", unix.F_UNLCK: "unlock"}[s.Flags]
	case s.Flags != 0:
		return fmt.Sprintf("flags=%#x", s.Flags)
	}
	return ""
}

// Result is what a step returned.
type Result struct {
	Errno syscall.Errno
	Text  string
	Stat  *unix.Statx_t
	Count int64 // bytes read or written, or rounds of stores completed
	Tree  filetree.Tree

	ended     int64 // wall clock, in ns
	dataBytes int64 // of a local regular file in Stat: how many of its bytes are not zero
}

func (r Result) String() string {
	if r.Errno != 0 {
		return fmt.Sprintf("%s (%d)", unix.ErrnoName(r.Errno), r.Errno)
	}
	return strings.TrimSpace("ok " + r.Text)
}
