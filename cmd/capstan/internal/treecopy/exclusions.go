package treecopy

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// checkPaths refuses to delete if an exclusion is a path that leads nowhere in both trees. It refuses to overwrite
// only if the trees show what was meant.
func (c *Copy) checkPaths(rules exclude.List) error {
	isNotOverwritten := func(e exclude.Entry) bool { return c.sourceLacks(e.Below) }
	overwriting := exclude.Paths{Find: c.findExcluded, Names: c.namesIn, Spares: isNotOverwritten, Rules: rules}
	if err := overwriting.CheckSpelling(c.Exclude); err != nil || !c.Delete {
		return err
	}
	var exclusions [][]string
	for _, pattern := range c.Exclude {
		exclusions = append(exclusions, []string{pattern})
	}
	c.needed = map[string]bool{}
	return exclude.Paths{
		Needed: c.needed,
		Find:   c.findExcluded,
		Names:  c.namesIn,
		Spares: func(e exclude.Entry) bool { return !c.deletesIn(rules, e.Below, e.IsDir) },
		Warn:   func(warning string) { c.Warnings = append(c.Warnings, warning) },
		Rules:  rules,
		Bases:  "the top of the source or the destination",
	}.Check(exclusions)
}

// settleDoubts refuses to copy if the trees show an exclusion to be a slip.
func (r *run) settleDoubts() error {
	if len(r.exclusions) == 0 {
		return nil
	}
	for _, dir := range []string{r.Destination, r.Source} {
		absolute, err := filepath.Abs(dir)
		if err != nil {
			return err
		}
		inFileSystem := localmount.PathInFileSystem(dir)
		for _, rule := range r.exclusions {
			pattern := exclude.Bare(rule.Text)
			for _, choice := range slices.Compact(append([]string{pattern}, exclude.Choices(pattern)...)) {
				doubtBase(rule, choice, absolute, inFileSystem)
			}
		}
	}
	trial := exclude.NewTrial(r.exclusions, (*exclude.Rule).Add)
	if trial == nil {
		return nil
	}
	return cmp.Or(r.walkUntil(trial.Settled, trial.Rules), trial.Verdict())
}

// allowForMisspelling keeps a copy from deleting what the exclusions without a match may stand for.
func (r *run) allowForMisspelling() (warnings []string, _ error) {
	if !r.Delete {
		return nil, nil
	}
	spelling := exclude.NewSpelling(r.exclusions, "", (*exclude.Rule).Add)
	if spelling == nil {
		return nil, nil
	}
	if err := r.walkUntil(spelling.Settled, spelling.Rules); err != nil {
		return nil, err
	}
	r.spared, warnings = spelling.Corrections()
	return warnings, nil
}

// spares reports whether the source lacks an entry that a misspelt exclusion may stand for.
func (r *run) spares(d *dir, name string, isDir bool) bool {
	if len(r.spared) == 0 || !r.spared.Covers(d.path(name), isDir) {
		return false
	}
	if d.src != nil {
		if st, err := statIfAny(d.src, name); err != nil || st.Mode != 0 { // the copy reports that error
			return false
		}
	}
	r.hasSpared.Store(true)
	return true
}

// walkUntil makes a dry run with other rules, until those have seen enough.
func (r *run) walkUntil(isSettled func() bool, rules exclude.List) error {
	dry := &Copy{Source: r.Source, Destination: r.Destination, Jobs: r.Jobs, Delete: r.Delete, Records: r.Records,
		DryRun: func(snapdiff.Change) {}, OnFailure: func(string, error) {}} // the run itself reports those
	walk := &run{Copy: dry, ctx: r.ctx, roots: r.roots, uid: r.uid, descriptors: r.descriptors, exclusions: rules,
		keptRecords: r.keptRecords, isSettled: isSettled}
	return (&planner{verifier: verifier{run: walk}}).planTree()
}

// doubtBase considers that a pattern of a rule begins with a path of a tree's top, or with its last names, as it would for tar.
func doubtBase(rule *exclude.Rule, pattern, top, inFileSystem string) {
	for above, rest := range bases(pattern) {
		if strings.HasSuffix(top, path.Join("/", above)) || above == inFileSystem || sameDirectory(above, top) {
			rule.MayMean(rest, "a pattern counts from inside "+top+", so write that")
		}
	}
}

// bases splits a pattern before each of its first inner slashes.
func bases(pattern string) iter.Seq2[string, string] {
	const maxDepth = 32 // of a tree's top
	return func(yield func(above, rest string) bool) {
		for i, depth := 1, 0; i < len(pattern)-1 && depth < maxDepth; i++ {
			if pattern[i] != '/' {
				continue
			}
			depth++
			if !yield(pattern[:i], pattern[i:]) {
				return
			}
		}
	}
}

func (c *Copy) namesIn(dir string) (names []string, _ error) {
	entries, err := os.ReadDir(c.Destination + dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, inDestination(ignoreUnreachable(err))
}

func (c *Copy) sourceLacks(name string) bool {
	_, err := os.Lstat(c.Source + "/" + name)
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// findExcluded calls an entry a link only if the source lacks what it leads to. Otherwise the link itself is
// probably meant, as with current -> releases/5.
func (c *Copy) findExcluded(name string) (exclude.Entry, error) {
	inDst, dstErr := lstatBelow(c.Destination, name)
	inSrc, srcErr := lstatBelow(c.Source, name)
	if err := errors.Join(inDestination(dstErr), inSource(srcErr)); err != nil {
		return exclude.Entry{}, err
	}
	isDir := func(info fs.FileInfo) bool { return info != nil && info.IsDir() }
	e := exclude.Entry{Exists: inDst != nil || inSrc != nil, IsDir: isDir(inDst) || isDir(inSrc), Below: name[1:]}
	if inDst == nil || inDst.Mode()&fs.ModeSymlink == 0 {
		return e, nil
	}
	top, topErr := filepath.EvalSymlinks(c.Destination)
	top, absErr := filepath.Abs(top)
	if err := errors.Join(topErr, absErr); err != nil {
		return e, inDestination(err)
	}
	e.IsDir = true // so /NAME/ holds too, unless it leads into danger
	target, dangling := filepath.EvalSymlinks(top + name)
	if below, inside := strings.CutPrefix(target, top+"/"); dangling == nil && inside {
		copied, err := lstatBelow(c.Source, "/"+below)
		if copied == nil {
			e.Link = "/" + below
			e.Trusted = true
		}
		return e, inSource(err)
	}
	return e, nil
}

// lstatBelow returns nil if there is no such entry, or only behind a symbolic link. It ends at a directory that the
// caller may not search, which is a common reason to exclude something.
func lstatBelow(dir, name string) (info fs.FileInfo, _ error) {
	for step := range strings.SplitSeq(name[1:], "/") {
		if info != nil && !info.IsDir() {
			return nil, nil
		}
		dir += "/" + step
		next, err := os.Lstat(dir)
		switch {
		case errors.Is(err, fs.ErrPermission):
			return info, nil
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
			return nil, nil
		case err != nil:
			return nil, err
		}
		info = next
	}
	return info, nil
}

// checkBases refuses an exclusion that begins with a path of the destination or the source. A pattern counts
// from inside those directories, so the entries that were meant to stay would be deleted or overwritten.
func (c *Copy) checkBases(rules exclude.List) error {
	if len(c.Exclude) == 0 {
		return nil
	}
	fromRoot := localmount.PathInFileSystem(c.Destination)
	for _, text := range c.Exclude {
		pattern := exclude.Bare(text)
		for above, rest := range bases(pattern) {
			side := ""
			switch {
			case above == fromRoot || sameDirectory(above, c.Destination):
				side = "destination"
			case c.Delete && sameDirectory(above, c.Source):
				side = "source"
			}
			if side != "" && c.misses(rules, pattern, rest) {
				return fmt.Errorf("the exclusion %q begins with the path of the %s, and would not protect anything there: write %q",
					text, side, rest)
			}
		}
	}
	return nil
}

// misses reports whether a pattern leads nowhere in both trees, although its rest names entries that are in
// danger. A relative pattern may be meant for deeper directories, so for it only a deletion counts.
func (c *Copy) misses(rules exclude.List, pattern, rest string) bool {
	meant := matchesIn(c.Destination, rest)
	if len(meant) == 0 || len(matchesIn(c.Destination, pattern)) > 0 || len(matchesIn(c.Source, pattern)) > 0 {
		return false
	}
	return path.IsAbs(pattern) || c.Delete && slices.ContainsFunc(meant, func(name string) bool {
		info, err := os.Lstat(c.Destination + "/" + name)
		return err == nil && c.deletesIn(rules, name, info.IsDir())
	})
}

// deletesIn reports whether the source lacks an entry of the destination, or something below it that no other
// exclusion keeps.
func (c *Copy) deletesIn(rules exclude.List, name string, isDir bool) bool {
	if rules.Covers(name, isDir) {
		return false
	}
	if lacks := c.sourceLacks(name); lacks || !isDir {
		return lacks
	}
	entries, unreadable := os.ReadDir(c.Destination + "/" + name) // the copy reports that, and deletes nothing there
	return unreadable == nil && slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return c.deletesIn(rules, name+"/"+e.Name(), e.IsDir())
	})
}

// matchesIn lists the paths that a pattern matches from the top of a directory, as far as the shell has its syntax.
func matchesIn(dir, pattern string) []string {
	paths, err := fs.Glob(byteFS(dir), strings.Trim(pattern, "/"))
	if err != nil {
		return nil
	}
	return paths
}

func sameDirectory(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
