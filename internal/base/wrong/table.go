package wrong

// The faults. Where they sit: file locks in mds/filelock, names in mds, what a mount keeps or
// forgets in client and fuse.
const (
	TwoWriters Fault = iota
	FlockLocal
	FcntlLocal
	ReadersExclude
	RangeEdge
	ForgottenWakeup
	WakeOne
	UnfairQueue
	NoDeadlock
	UpgradeDrops
	BlindGetlk
	LockLostOnRestart
	WaiterLostOnRestart
	QueueLostOnRestart
	InterruptLost
	CloseKeepsPosix
	CloseDropsOFD
	ReleaseKeeps

	ExclTwice
	LostRename
	RenameGap
	EnoentKept
	NameKept
	ListingKept
	UnlinkFrees

	StaleRead
	LostWrite
	TornAppend
	AppendOldEnd
	SizeUnflushed
	AttrKept
	XattrKept
	numFaults
)

// Faults that only a test can select. They depend on a race between daemons, which sim/livesim
// provokes and a suite of file system calls cannot.
const (
	// AnyDaemonAtAddress makes a client reconnect to whichever daemon listens at a rank's address.
	AnyDaemonAtAddress = numFaults + iota
)

// Info says what a fault does and how it is found.
type Info struct {
	Name  string
	Where string // rank or mount: whose code is wrong
	Does  string
	Check string // the check of lockcert that finds it, tried by TestLockcertFindsEverySeededBug
	Same  bool   // found on one mount too; else only between mounts
}

// Faults is the table, by Fault.
var Faults = [numFaults]Info{
	TwoWriters:          {"two-writers", "rank", "two mounts hold one exclusive lock", "posix/exclusion", false},
	FlockLocal:          {"flock-local", "rank", "flock conflicts only within a mount", "flock/exclusion", false},
	FcntlLocal:          {"fcntl-local", "rank", "range locks conflict only within a mount", "ofd/exclusion", false},
	ReadersExclude:      {"readers-exclude", "rank", "shared locks exclude each other", "posix/exclusion", true},
	RangeEdge:           {"range-edge", "rank", "a one-byte overlap does not conflict", "posix/ranges", true},
	ForgottenWakeup:     {"forgotten-wakeup", "rank", "unlock wakes no waiter", "flock/blocking", true},
	WakeOne:             {"wake-one", "rank", "unlock wakes only one of several readers", "posix/wake-all", true},
	UnfairQueue:         {"unfair-queue", "rank", "the latest waiter is granted first", "flock/fifo", true},
	NoDeadlock:          {"no-deadlock", "rank", "deadlocks go undetected", "posix/deadlock", true},
	UpgradeDrops:        {"upgrade-drops", "rank", "a refused upgrade drops the shared lock", "posix/upgrade-kept", true},
	BlindGetlk:          {"blind-getlk", "rank", "F_GETLK finds nothing", "posix/getlk", true},
	LockLostOnRestart:   {"lock-lost-on-restart", "rank", "failover drops held locks", "flock/failover", true},
	WaiterLostOnRestart: {"waiter-lost-on-restart", "rank", "failover drops waiters", "posix/failover", true},
	QueueLostOnRestart:  {"queue-lost-on-restart", "rank", "failover reverses the queue", "ofd/failover", true},
	InterruptLost:       {"interrupt-lost", "mount", "an interrupted waiter stays queued", "posix/interrupt", true},
	CloseKeepsPosix:     {"close-keeps-posix", "mount", "close keeps POSIX locks", "posix/close", true},
	CloseDropsOFD:       {"close-drops-ofd", "mount", "closing a duplicate drops OFD locks", "ofd/close", true},
	ReleaseKeeps:        {"release-keeps", "mount", "the last close keeps flock and OFD locks", "flock/kill-holder", true},

	ExclTwice:   {"excl-twice", "rank", "O_EXCL succeeds on two mounts", "names/excl", false},
	LostRename:  {"lost-rename", "rank", "some renames succeed without effect", "names/rename", true},
	RenameGap:   {"rename-gap", "mount", "rename unlinks its target first", "names/replace", false},
	EnoentKept:  {"enoent-kept", "mount", "negative entries go stale", "names/negative", false},
	NameKept:    {"name-kept", "mount", "removed names stay visible", "names/gone", false},
	ListingKept: {"listing-kept", "mount", "listings go stale", "dir/coherent", false},
	UnlinkFrees: {"unlink-frees", "mount", "unlink truncates an open file", "data/unlinked", true},

	StaleRead:     {"stale-read", "mount", "cached data outlives its revoke", "data/reader", false},
	LostWrite:     {"lost-write", "mount", "every seventh write is dropped", "data/history", true},
	TornAppend:    {"torn-append", "mount", "an append is split in two", "data/append", false},
	AppendOldEnd:  {"append-old-end", "mount", "appends use a stale size", "data/append", false},
	SizeUnflushed: {"size-unflushed", "mount", "only a file's first growth is flushed", "attr/size", false},
	AttrKept:      {"attr-kept", "mount", "attributes go stale", "attr/mode-times", false},
	XattrKept:     {"xattr-kept", "mount", "xattrs go stale", "attr/xattr", false},
}
