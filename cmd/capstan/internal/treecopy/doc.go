// Package treecopy copies a directory tree between any two mounted file systems, in parallel.
//
// A copy keeps no state besides the destination, so running it again resumes it. Two rules make that
// safe:
//
//   - A file reaches its full size only when all its data is written, and gets its modification time
//     after that. A file with the source's size and time is therefore complete.
//   - Everything else about an inode is compared on every run.
//
// Two more keep it inside the destination:
//
//   - Every system call names one entry of an open directory, and follows no symbolic link.
//   - A file with several names is never changed, but replaced, since one of them may lie outside.
//
// A run has these steps:
//
//	stage    an update takes renamed entries out of their old places (moves.go)
//	walk     directories get their layouts on the way down, and other attributes on the way up
//	retry    a run that deletes walks again to what has failed, for which there may be room now
//	limits   quotas and flags are set last, so that they refuse neither data nor hard links
//	sync     makes the destination durable
//	verify   is an optional further walk
//
// Start at Run in copy.go, then read walk.go and file.go.
package treecopy
