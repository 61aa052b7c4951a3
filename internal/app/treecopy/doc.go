// Package treecopy copies a directory tree between any two mounted file systems, in parallel.
//
// A copy keeps no state besides the destination, so running it again resumes it. Two rules make that
// safe:
//
//   - A file reaches its full size only when all its data is written, and gets its modification time
//     after that. A file with the source's size and time is therefore complete.
//   - Everything else about an inode is compared on every run.
//
// Every system call names one entry of an open directory, and follows no symbolic link. So the length
// of a path does not matter, and a user who changes either tree cannot lead the copy out of it.
//
// A run has these steps:
//
//	walk     directories get their layouts on the way down, and other attributes on the way up
//	quotas   are set last, so that they refuse neither data nor hard links
//	sync     makes the destination durable
//	verify   is an optional second walk
//
// Start at Run in copy.go, then read walk.go and file.go.
package treecopy
