package treecopy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/base/fnmatch"
	"github.com/capstan-fs/capstan/wire"
)

// settingXattrs name the layouts and quotas.
var settingXattrs = []string{wire.DirLayoutXattr, wire.FileLayoutXattr, wire.QuotaBytesXattr, wire.QuotaFilesXattr,
	wire.QuotaAccountingXattr}

// checkXattrPattern refuses a pattern that is invalid, or that is meant to protect settings or flags and misses them.
func checkXattrPattern(pattern string) error {
	if _, err := fnmatch.Compile(pattern); err != nil {
		return err
	}
	protecting := append(slices.Clone(settingXattrs), wire.InodeFlagsXattr)
	protects := func(pattern string) bool {
		return slices.ContainsFunc(protecting, func(xattr string) bool { return matchesAny([]string{pattern}, xattr) })
	}
	if protects(pattern) {
		return nil
	}
	if slices.ContainsFunc(strings.Fields(pattern), protects) {
		return errors.New("put a comma between patterns, and not a blank")
	}
	for _, xattr := range protecting {
		if meant := respelt(strings.TrimSpace(pattern), xattr); protects(meant) {
			return fmt.Errorf("it matches nothing: did you mean %q?", meant)
		}
	}
	return nil
}

// respelt corrects the parts of a pattern that may be slips for those of an xattr, and completes a prefix of that name.
func respelt(pattern, xattr string) string {
	parts, proper := strings.Split(pattern, "."), strings.Split(xattr, ".")
	for i := range min(len(parts), len(proper)) {
		if exclude.IsSlipFor(parts[i], proper[i]) {
			parts[i] = proper[i]
		}
	}
	pattern = strings.Join(parts, ".")
	if strings.HasPrefix(xattr, pattern+".") {
		return pattern + ".*"
	}
	return pattern
}
