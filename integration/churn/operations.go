package churn

import "slices"

// operation is one thing that a user or root does. run returns errSkipped if it finds nothing to work on.
type operation struct {
	name    string
	weight  int // its share of all choices
	callers callers
	scope   scope
	run     func(*turn) error
}

// callers says whom an operation runs as.
type callers int

const (
	anybody callers = iota // mostly the home's owner, and else root or another user
	ownerOnly
	rootOnly
)

// scope says what an operation needs.
type scope int

const (
	plainCalls scope = iota // only turn.calls, so it may run on the victim of a fault
	oneHome                 // a mount that is no victim
	allHomes                // that, and no other operation meanwhile
)

// fileOperations are those that a local file system has too.
var fileOperations = []operation{
	{"create", 14, anybody, plainCalls, create},
	{"write", 12, anybody, plainCalls, write},
	{"update", 16, anybody, plainCalls, update},
	{"read", 6, anybody, plainCalls, readRange},
	{"truncate", 7, anybody, plainCalls, truncate},
	{"punch", 5, anybody, plainCalls, punch},
	{"mkdir", 8, anybody, plainCalls, mkdir},
	{"link", 7, anybody, plainCalls, link},
	{"rename", 7, anybody, plainCalls, rename},
	{"remove", 8, anybody, plainCalls, remove},
	{"chmod", 3, anybody, plainCalls, chmod},
	{"setxattr", 3, anybody, plainCalls, setxattr},
}

var operations = slices.Concat(fileOperations, []operation{
	{"check", 5, rootOnly, oneHome, check},
	{"remove-tree", 3, rootOnly, oneHome, removeTree},
	{"purge", 2, rootOnly, oneHome, purge},
	{"migrate", 1, rootOnly, oneHome, migrate},
	{"move-pool", 4, rootOnly, oneHome, movePool},
	{"jobs", 4, ownerOnly, oneHome, startJobs},
	{"read-storm", 3, rootOnly, oneHome, readStorm},
	{"locks", 3, rootOnly, oneHome, lockOften},
	{"batch", 6, anybody, oneHome, batchRead},
	{"mapping", 4, ownerOnly, oneHome, storeToMapping},
	{"busy-mapping", 2, ownerOnly, oneHome, busyMapping},

	{"snapshot", 6, anybody, oneHome, takeSnapshot},
	{"read-snapshot", 3, rootOnly, oneHome, readSnapshot},
	{"snapshot-all", 1, rootOnly, allHomes, snapshotAllHomes},
	{"snapshot-group", 2, rootOnly, allHomes, snapshotGroup},
	{"schedule", 1, ownerOnly, oneHome, schedule},
	{"hoard", 1, ownerOnly, oneHome, hoard},
	{"symlink", 2, ownerOnly, allHomes, symlink},
	{"clone", 3, rootOnly, oneHome, clone},
	{"restore", 7, ownerOnly, oneHome, restore},
	{"undelete", 4, ownerOnly, allHomes, undelete},
	{"restore-link", 2, rootOnly, allHomes, restoreLink},
	{"mirror", 2, rootOnly, allHomes, mirror},
	{"snapshot-in-mirror", 2, ownerOnly, allHomes, snapshotMirror},

	{"s3-upload", 6, ownerOnly, oneHome, s3Upload},
	{"s3-download", 3, ownerOnly, oneHome, s3Download},

	{"project", 2, rootOnly, oneHome, makeProject},
	{"limit-user", 2, rootOnly, oneHome, limitUser},
	{"exceed-limit", 2, ownerOnly, oneHome, exceedLimit},
})
