// Package author attributes changes to programs. After an eviction, that decides which changes are lost
// together, and who may make no more. See "Reclaim" in docs/internals/caps.md.
//
// A change records only ids. Processes are examined when something has been lost.
package author

import (
	"cmp"
	"errors"
	"math"

	"golang.org/x/sys/unix"
)

// AnyUser stands for a user who is not known.
const AnyUser = math.MaxUint32

// EndedSession stands for the session of a process that had ended before anybody asked for it.
const EndedSession = math.MaxUint32

// Author is the caller of a change.
type Author struct {
	UID    uint32
	Thread uint32 // of this host; 0: unknown
	// Session is that of setsid(2). For a caller that is no thread, it is the PID that it has given.
	// 0: unknown.
	Session uint32
}

// WithSession adds the session of the thread, which must be running.
func (a Author) WithSession() Author {
	if a.Thread != 0 {
		a.Session = sessionOf(a.Thread)
	}
	return a
}

// WithProcess is WithSession that also replaces the thread by its process, which outlives it.
func (a Author) WithProcess() Author {
	a = a.WithSession()
	// Only the first thread of a process has the process's number, and the test for that needs no /proc.
	if a.Thread != 0 && errors.Is(unix.Tgkill(int(a.Thread), int(a.Thread), 0), unix.ESRCH) {
		a.Thread = cmp.Or(readProcess(a.Thread).pid, a.Thread)
	}
	return a
}

func sessionOf(thread uint32) uint32 {
	session, err := unix.Getsid(int(thread))
	if err != nil {
		return 0
	}
	return uint32(session)
}

// groupOf returns the process group of a thread, or 0 if it has ended.
func groupOf(thread uint32) uint32 {
	group, err := unix.Getpgid(int(thread))
	if err != nil {
		return 0
	}
	return uint32(group)
}

func (a Author) sameUser(b Author) bool {
	return a.UID == b.UID || a.UID == AnyUser || b.UID == AnyUser
}

// Resembles reports whether nothing but their threads tells a and b apart.
func (a Author) Resembles(b Author) bool {
	return a.sameUser(b) && (a.Session == b.Session || a.Session == 0 || b.Session == 0)
}

// SharesUserOrSession reports whether a and b may work for the same person, as a shell and its sudo do.
func (a Author) SharesUserOrSession(b Author) bool {
	return a.sameUser(b) || a.Session != 0 && a.Session == b.Session
}

// Either returns an author that resembles both a and b.
func Either(a, b Author) Author {
	if a.UID != b.UID {
		a.UID = AnyUser
	}
	if a.Thread != b.Thread {
		a.Thread = 0
	}
	if a.Session != b.Session {
		a.Session = 0
	}
	return a
}
