package churn

import (
	"maps"
	"path"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// reaches reports whether a call on names can change what the tree shows at a path: the path lies at
// or below one of them, or is a hard link to a file there.
func reaches(tree filetree.Tree, names []string, at string) bool {
	for _, link := range append(tree.Names(at), at) {
		if slices.ContainsFunc(names, func(name string) bool { return filetree.Within(link, name) }) {
			return true
		}
	}
	return false
}

// mayExceedQuota reports whether growth at one of the names fills more than half of a directory's
// quota. The other half allows for what the model does not count, such as files that await purging.
func mayExceedQuota(tree filetree.Tree, names []string, growth int64) bool {
	for dir, e := range tree {
		limit, err := strconv.ParseInt(e.Quota, 10, 64)
		if err != nil { // it has none
			continue
		}
		if reachesInto(tree, names, dir) && bytesIn(tree.Sub(dir))+growth > limit/2 {
			return true
		}
	}
	return false
}

func reachesInto(tree filetree.Tree, names []string, dir string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return reaches(tree, []string{dir}, name) })
}

func bytesIn(tree filetree.Tree) (n int64) {
	for _, e := range tree {
		n += e.Data.Size()
	}
	return n
}

// withoutDamage gives the files that fail with EIO their data from want, and lists them.
func withoutDamage(got, want filetree.Tree) (whole filetree.Tree, damaged []string) {
	whole = maps.Clone(got)
	damaged = got.Paths(func(e filetree.Entry) bool { return e.Errno == unix.EIO })
	for _, name := range damaged {
		e := whole[name]
		e.Errno, e.Data = 0, want[name].Data
		whole[name] = e
	}
	return whole, damaged
}

// withoutQuotas is for checks that concern only names and data.
func withoutQuotas(tree filetree.Tree) filetree.Tree {
	plain := filetree.Tree{}
	for name, e := range tree {
		e.Quota = ""
		plain[name] = e
	}
	return plain
}

// isBetween reports whether got could be an instant of the change from one state to the next: it
// equals the first wherever the two agree.
func isBetween(got, from, to filetree.Tree) bool {
	changes := filetree.Diff(from, to)
	for _, d := range filetree.Diff(got, from) {
		if !slices.ContainsFunc(changes, func(c filetree.Difference) bool { return c.Path == d.Path }) {
			return false
		}
	}
	return true
}

// isInstant reports whether the pages of a mapping show one instant of a writer that stamps them in
// order, round after round, and that completed the rounds first to last meanwhile.
func isInstant(stamps []int64, first, last int64) bool {
	newest, oldest := stamps[0], stamps[len(stamps)-1]
	descends := slices.IsSortedFunc(stamps, func(a, b int64) int { return int(b - a) })
	return descends && newest-oldest <= 1 && oldest >= first && newest <= last+1
}

// canRestore reports whether a directory can be restored: it is one, or is missing from one.
func canRestore(live filetree.Tree, dir string) bool {
	e, exists := live[dir]
	return e.IsDir() || !exists && live[path.Dir(dir)].IsDir()
}

// ownsAll reports whether a user needs no privilege to read, change and recreate all of a tree.
func ownsAll(tree filetree.Tree, uid int) bool {
	const readWrite = 0o600
	foreign := func(e filetree.Entry) bool { return int(e.UID) != uid || e.Mode&readWrite != readWrite }
	return len(tree.Paths(foreign)) == 0
}
