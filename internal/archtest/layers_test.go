package archtest

import (
	"slices"
	"strings"
	"testing"
)

type layer int

const (
	listed  layer = iota // cores, clients and servers, each with a row in allowed
	base                 // internal/base
	shell                // internal/shell
	app                  // internal/app, cmd/capstan/internal, and the Go library
	testkit              // internal/testkit
	top                  // the packages of anything
)

func layerOf(pkg string) layer {
	under := func(prefix string) bool { return strings.HasPrefix(pkg, prefix) }
	switch {
	case under("internal/base/"):
		return base
	case under("internal/shell/"):
		return shell
	case under("internal/app/") || under(programPrefix) || pkg == "capstanfs":
		return app
	case under("internal/testkit"):
		return testkit
	case slices.ContainsFunc(anything, under):
		return top
	}
	return listed
}

// appOrder lists the packages of internal/app, and capstanfs, from the bottom up. Each may import
// those on earlier lines.
var appOrder = []string{
	"cluster/datadir cluster/proc cluster/report cluster/monbackup cluster/settings extras inowalk",
	"cluster/advice cluster/encryption snapclone snapdiff tracecheck",
	"cluster/connect cluster/localmount",
	"cluster/why",
	"cluster/exits cluster/health cluster/rates cluster/session",
	"cluster/mount vfs",
	"capstanfs dirsettings purgelog s3/registry s3/serving volume",
	"s3/store scratch shares",
	"cluster/daemon",
	"cluster/demo",
}

// programOrder does the same for cmd/capstan/internal, which lies above all of those.
var programOrder = []string{
	"jobfile direct",
	"csi/host csi/kubeapi quotas top treestat",
	"inspect maintain node repair",
	"csi/attach csi/serverpod dev treecopy",
	"audit csi dashboard history iobench snapsync",
}

const programPrefix = "cmd/capstan/internal/"

// appLevel returns the package's line in appOrder followed by programOrder, or -1.
func appLevel(pkg string) int {
	lineOf := func(order []string, name string) int {
		return slices.IndexFunc(order, func(line string) bool { return slices.Contains(strings.Fields(line), name) })
	}
	name, ofProgram := strings.CutPrefix(pkg, programPrefix)
	if !ofProgram {
		return lineOf(appOrder, strings.TrimPrefix(pkg, "internal/app/"))
	}
	if line := lineOf(programOrder, name); line >= 0 {
		return len(appOrder) + line
	}
	return -1
}

// mayImport judges an import outside test files. No row of allowed overrides a layer's rule.
func mayImport(from, to string) bool {
	source, target, pure := layerOf(from), layerOf(to), slices.Contains(cores, from)
	oneOf := func(names ...string) bool { return slices.Contains(names, to) }
	switch {
	case target == testkit:
		return source == testkit || strings.HasPrefix(from, "integration/") // only tests use those
	case source == top || from == "internal/testkit/clustertest": // it assembles a whole cluster
		return true
	case target == top:
		return false
	case target == app:
		return source == app && 0 <= appLevel(to) && appLevel(to) < appLevel(from)
	case pure && source != listed && !oneOf(cores...):
		return oneOf("wire", "internal/base/must")
	case source == base || source == testkit:
		return target == base || oneOf("wire", "caps")
	case source == shell:
		return target != listed || oneOf("wire", "caps", "crush", "clustermap", "msgr")
	case source == app || oneOf(allowed[from]...):
		return true
	case pure: // much of base does I/O
		return oneOf("internal/base/must", "internal/base/invariant", "internal/base/units", "internal/base/dirquota")
	}
	return target == base && !slices.Contains(standalone, from)
}

func TestAppPackagesAreOrdered(t *testing.T) {
	for _, p := range packages(t) {
		if layerOf(p.ImportPath) == app && appLevel(p.ImportPath) < 0 {
			t.Errorf("%s is a new package: add it to appOrder or programOrder in internal/archtest", p.ImportPath)
		}
	}
}

func TestTheLibraryDoesNotLinkFUSE(t *testing.T) {
	for _, p := range packages(t) {
		if p.ImportPath == "capstanfs" && slices.Contains(p.Deps, module+"fuse") {
			t.Error("capstanfs depends on fuse")
		}
	}
}

func TestImportsAcrossLayersAreRefused(t *testing.T) {
	for _, edge := range [][2]string{
		{"internal/base/logs", "internal/shell/conf"},
		{"internal/base/logs", "msgr"},
		{"internal/base/usage", "clustermap"},
		{"internal/base/usage", "internal/base/logs"},
		{"internal/shell/auth", "internal/app/vfs"},
		{"internal/shell/auth", "mds"},
		{"internal/shell/auth/keyring", "internal/shell/conf"},
		{"mds", "internal/base/atomicfile"},
		{"mds/server", "capstanfs"},
		{"fuse/guard", "internal/base/logs"},
		{"internal/app/cluster/connect", "internal/app/cluster/mount"},
		{"internal/app/vfs", "client/fakerank"},
		{"cmd/capstan", "internal/testkit/scene"},
	} {
		if mayImport(edge[0], edge[1]) {
			t.Errorf("%s may import %s", edge[0], edge[1])
		}
	}
}
