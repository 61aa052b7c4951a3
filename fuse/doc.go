// Package fuse serves the kernel's requests with calls of client/, and keeps the kernel's caches coherent;
// errno appears here and nowhere above.
//
//	kernel ── /dev/fuse ──▶ device.go ──▶ go-fuse ──▶ fs.go ──▶ client.Client
//	kernel ◀─ INVAL_INODE, PRUNE ───── notify.go ◀─ client.Notifier
//	kernel ◀─ INVAL_ENTRY ──────────── names.go ◀── client.Namer
//	kernel ◀─ page ranges, RETRIEVE ── pages.go ◀── client.Pager
//	kernel ◀─ our own lookups ─── revalidate.go ◀── client.Revalidator
//
// reader.go reads requests without blocking, on several threads, and device.go writes the answers; go-fuse
// parses the ones and builds the others. Whoever has read a request works it off while other goroutines
// read on. INTERRUPT is the device's own: it finds its request by number, also one that is being read.
//
// A node id is an inode number, and for a directory whose dentry the kernel could not move a count
// besides (places.go, moves.go).
//
// batch.go serves a file that is no inode, through which programs read many files at once.
// watch.go and inotify.go tell programs of the changes of other hosts.
//
// The components in internal/ own their state:
//
//	thread   answers all questions about a calling thread, from /proc
//	hold     delays an unmount until the changes are durable, with the helper process of ustat
//	inotify  finds the watches on the mount, and decides which events they get
//	replay   makes the kernel raise those
//	batch    checks and queues the reads of a batch file
//
// What the kernel does, and the rules B1–B12 that follow from it, are in
// docs/internals/kernel.md. RELEASE, FORGET and FLUSH are answered without an RPC, unless a FLUSH
// under a write lock has mapped pages to write back. Only SETLKW may
// answer EINTR, everything else looks for a pending SIGKILL first (B9, kill.go).
package fuse
