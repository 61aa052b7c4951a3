package archtest

// rankComponents lists the packages of a rank and what each may import. All are pure cores, and
// package mds may import them.
var rankComponents = map[string][]string{
	"mds/internal/quota":     {"wire", "mds/internal/cache", "mds/internal/env", "mds/internal/errno", "mds/internal/output", "mds/internal/request", "mds/internal/rstat", "mds/internal/sessions", "mds/internal/subtree", "mds/internal/timer", "mds/internal/update", "mds/internal/waits"},
	"mds/internal/timer":     {},
	"mds/internal/stamp":     {"journal"},
	"mds/internal/waits":     {"wire"},
	"mds/internal/objio":     {"journal", "wire", "mds/internal/stamp"},
	"mds/internal/output":    {"journal", "wire", "mds/internal/stamp"},
	"mds/internal/mdlog":     {"journal", "wire", "mds/internal/objio", "mds/internal/timer"},
	"mds/internal/purge":     {"journal", "wire", "mds/internal/cache", "mds/internal/objio", "mds/internal/timer"},
	"mds/internal/inonum":    {"journal", "wire", "mds/internal/objio"},
	"mds/internal/record":    {"wire", "internal/chain"},
	"mds/internal/placement": {"wire"},
	"mds/internal/load":      {"wire", "mds/internal/placement"},
	"mds/internal/cache":     {"caps", "journal", "locker", "wire", "internal/chain", "mds/filelock", "mds/internal/inonum", "mds/internal/load", "mds/internal/objio", "mds/internal/record", "mds/internal/stamp"},
	"mds/internal/dirfrag":   {"journal", "wire", "mds/internal/cache", "mds/internal/inonum", "mds/internal/record", "mds/internal/update"},
	"mds/internal/sessions":  {"caps", "clustermap", "journal", "wire", "internal/chain", "mds/internal/cache", "mds/internal/confine", "mds/internal/env", "mds/internal/errno", "mds/internal/mdlog", "mds/internal/objio", "mds/internal/output", "mds/internal/record", "mds/internal/timer", "mds/internal/trace", "mds/internal/update"},
	"mds/internal/locksvc":   {"caps", "journal", "locker", "wire", "mds/filelock", "mds/internal/cache", "mds/internal/deadlock", "mds/internal/errno", "mds/internal/output", "mds/internal/request", "mds/internal/sessions", "mds/internal/subtree", "mds/internal/timer", "mds/internal/waits"},
	"mds/internal/issuer":    {"caps", "clustermap", "journal", "locker", "wire", "internal/agenda", "mds/internal/cache", "mds/internal/confine", "mds/internal/dirfrag", "mds/internal/env", "mds/internal/mdlog", "mds/internal/objio", "mds/internal/record", "mds/internal/sessions", "mds/internal/subtree", "mds/internal/timer", "mds/internal/trace", "mds/internal/update", "mds/internal/waits"},
	"mds/internal/recall":    {"wire", "mds/internal/cache", "mds/internal/env", "mds/internal/sessions", "mds/internal/timer"},
	"mds/internal/recovery":  {"caps", "clustermap", "journal", "locker", "wire", "mds/internal/cache", "mds/internal/confine", "mds/internal/env", "mds/internal/errno", "mds/internal/inonum", "mds/internal/issuer", "mds/internal/mdlog", "mds/internal/objio", "mds/internal/record", "mds/internal/sessions", "mds/internal/subtree", "mds/internal/timer", "mds/internal/update"},
	"mds/internal/trace":     {"caps", "locker", "wire", "mds/internal/env"},
	"mds/internal/update":    {"journal", "mds/internal/cache", "mds/internal/mdlog", "mds/internal/record"},
	"mds/internal/errno":     {},
	"mds/internal/request":   {"caps", "journal", "locker", "wire", "internal/watch", "mds/internal/cache", "mds/internal/confine", "mds/internal/dirfrag", "mds/internal/env", "mds/internal/errno", "mds/internal/issuer", "mds/internal/load", "mds/internal/mdlog", "mds/internal/recall", "mds/internal/record", "mds/internal/sessions", "mds/internal/stamp", "mds/internal/subtree", "mds/internal/timer", "mds/internal/trace", "mds/internal/update"},
	"mds/internal/ranktest":  {"caps", "clustermap", "journal", "locker", "wire", "mds/internal/cache", "mds/internal/dirfrag", "mds/internal/env", "mds/internal/inonum", "mds/internal/issuer", "mds/internal/load", "mds/internal/mdlog", "mds/internal/objio", "mds/internal/output", "mds/internal/recall", "mds/internal/record", "mds/internal/request", "mds/internal/sessions", "mds/internal/subtree", "mds/internal/trace", "mds/internal/update"},
	"mds/internal/namespace": {"journal", "wire", "mds/internal/cache", "mds/internal/env", "mds/internal/errno", "mds/internal/inonum", "mds/internal/mdlog", "mds/internal/purge", "mds/internal/record", "mds/internal/replica", "mds/internal/request", "mds/internal/rstat", "mds/internal/sessions", "mds/internal/subtree", "mds/internal/update"},
	"mds/internal/ancestry":  {"wire", "mds/internal/cache", "mds/internal/env", "mds/internal/errno", "mds/internal/mdlog", "mds/internal/output", "mds/internal/record", "mds/internal/request", "mds/internal/subtree", "mds/internal/waits"},
	"mds/internal/guard":     {"caps", "clustermap", "wire", "mds/internal/cache", "mds/internal/confine", "mds/internal/env", "mds/internal/errno", "mds/internal/issuer", "mds/internal/output", "mds/internal/record", "mds/internal/replica", "mds/internal/request", "mds/internal/sessions", "mds/internal/subtree", "mds/internal/timer"},
	"mds/internal/crossrank": {"journal", "locker", "wire", "mds/internal/ancestry", "mds/internal/cache", "mds/internal/errno", "mds/internal/issuer", "mds/internal/namespace", "mds/internal/record", "mds/internal/request", "mds/internal/twophase", "mds/internal/update", "mds/internal/waits"},
	"mds/internal/ops":       {"locker", "wire", "mds/internal/ancestry", "mds/internal/cache", "mds/internal/crossrank", "mds/internal/dirfrag", "mds/internal/errno", "mds/internal/guard", "mds/internal/issuer", "mds/internal/namespace", "mds/internal/purge", "mds/internal/record", "mds/internal/replica", "mds/internal/request", "mds/internal/rstat", "mds/internal/sessions", "mds/internal/subtree", "mds/internal/update", "mds/internal/waits"},
	"mds/internal/twophase":  {"journal", "wire", "mds/internal/record", "mds/internal/timer"},
	"mds/internal/replica":   {"caps", "journal", "locker", "wire", "mds/internal/cache", "mds/internal/env", "mds/internal/output", "mds/internal/record", "mds/internal/subtree", "mds/internal/timer", "mds/internal/update"},
	"mds/internal/rstat":     {"journal", "wire", "mds/internal/cache", "mds/internal/record", "mds/internal/replica", "mds/internal/subtree", "mds/internal/timer", "mds/internal/update"},
	"mds/internal/deadlock":  {"wire", "mds/filelock", "mds/internal/timer"},
	"mds/internal/subtree":   {"wire", "mds/internal/cache", "mds/internal/dirfrag", "mds/internal/env", "mds/internal/inonum", "mds/internal/record"},
	"mds/internal/env":       {"clustermap", "wire", "mds/internal/timer"},
}

func init() {
	for name, imports := range rankComponents {
		allowed[name] = imports
		allowed["mds"] = append(allowed["mds"], name)
		cores = append(cores, name)
	}
}
