// Package guard sees to it that a mount whose process is killed lets go of everybody.
//
// The kernel ends a FUSE connection when its descriptor is closed, and a process closes its
// descriptors when its last thread is dead. A thread that waits in the kernel for an answer of its
// own process cannot die: it may have asked the mount for a file, or it tells the kernel to drop a
// page that a READ has locked. So neither ends, and every program on the mount hangs for ever.
//
//	mount process ── socket ─▶ guard      closed: the mount is gone, or its process is, all of it
//	              ── signal ─▶            a thread of the process died, and so the process does
//
// The guard is this very program, started again under the name of Name. When the process dies and
// the socket stays open, it ends the connection: whoever waits gets ENOTCONN. The mount stays, dead,
// so that nobody writes to the directory beneath unawares.
//
// As long as a process cannot die its connection lives, and no other mount has its device number:
// that is how a guard knows the right one.
//
// An armed guard holds the FUSE descriptor and the mount's state. It passes them to a successor
// instead, and ends when that has a guard of its own (successor.go, restart.go). If the mount gets no
// successor, it passes them to a reporter, which ends the mount's sessions (report.go).
//
// Start at Start in guard.go; watch.go is the other process.
package guard
