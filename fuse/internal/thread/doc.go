// Package thread answers the mount's questions about the threads that call it. A request says little
// about its caller, so the answers come from /proc. A thread may be hidden there, or may not have gone
// to sleep yet. Each function therefore states its safe answer, which it gives when it cannot know.
//
//	status.go   signals, process, program and ids; these files never wait
//	call.go     the system call in which a thread waits for the mount
//	files.go    reading that without a deadlock on old kernels
//	mounts.go   whether a thread may use an idmapped mount
//	tookin.go   whether a thread has gone on after its answer
//
// Threads are named by their ids, as in the header of a request. The id 0 is no thread.
package thread
