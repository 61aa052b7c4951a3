package archtest

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/capstan-fs/capstan/"

// allowed lists, for each package, which of ours it may import besides internal/base/must. A
// package that is missing here may import nothing of ours; those of `anything` may import all.
var allowed = map[string][]string{
	"caps":                    {"internal/base/chain"},
	"crush":                   {},
	"wire":                    {"caps"},
	"locker":                  {"caps", "wire"},
	"clustermap":              {"crush", "wire"},
	"journal":                 {"wire"},
	"mds":                     {"internal/base/usage", "mds/internal/confine", "locker", "caps", "journal", "clustermap", "wire", "mds/filelock", "mds/balancer", "internal/base/agenda", "internal/base/chain", "internal/base/wrong", "internal/base/watch"}, // wrong: seeded bugs, a value in the configuration of whoever has them
	"mds/filelock":            {"wire", "internal/base/wrong"},
	"mds/balancer":            {"wire"},
	"osd":                     {"journal", "clustermap", "wire", "internal/base/watch"},
	"mon":                     {"clustermap", "crush", "wire", "internal/shell/auth/keyring", "internal/base/eventlog"}, // crush: it builds the CRUSH tree that clustermap carries
	"msgr":                    {"wire"},
	"monc":                    {"clustermap", "msgr", "wire"}, // the line to the monitors that daemons and clients share
	"objecter":                {"clustermap", "msgr", "wire", "monc", "internal/base/chain", "internal/base/watch"},
	"client":                  {"internal/base/mountstate", "internal/base/chain", "client/internal/pagebase", "client/internal/heldlocks", "caps", "clustermap", "objecter", "monc", "msgr", "wire", "internal/base/watch", "internal/base/wrong", "internal/base/boottime", "internal/base/perm"}, // monc: it dials the monitors itself
	"fuse":                    {"internal/base/mountstate", "internal/base/perm", "client", "wire", "internal/base/wrong", "fuse/guard", "fuse/internal/ustat"},
	"fuse/internal/ustat":     {},
	"fuse/guard":              {},                         // another process: it begins before the packages of a mount do
	"fsck":                    {"mds", "journal", "wire"}, // mds: the records of a rank's objects
	"fsck/internal/extsort":   {},
	"fsck/walk":               {"fsck", "fsck/internal/extsort", "mds", "journal", "clustermap", "wire"},                                                                                                                                                                                      // mds, clustermap: it lets a rank's core bring the journal into the objects
	"mds/server":              {"mds/internal/fairshare", "internal/base/usage", "internal/shell/access", "mds", "mds/balancer", "objecter", "monc", "msgr", "wire", "clustermap", "journal", "internal/shell/admin", "internal/base/watch", "internal/base/wrong", "internal/base/boottime"}, // journal: it does the core's I/O on the rank's journal objects
	"osd/server":              {"internal/shell/access", "osd", "osd/server/store", "internal/shell/mapfile", "objecter", "monc", "msgr", "wire", "clustermap", "internal/shell/admin", "internal/base/watch", "internal/base/boottime"},
	"osd/server/store":        {"osd", "clustermap", "journal", "wire", "internal/base/blockdev", "internal/base/chain", "internal/base/crashdisk", "internal/base/watch"}, // osd: the Store interface it implements
	"mon/server":              {"internal/shell/access", "internal/shell/conf", "internal/base/eventlog", "internal/shell/netaddr", "mon", "internal/shell/auth", "internal/shell/auth/keyring", "msgr", "wire", "clustermap", "internal/shell/admin"},
	"internal/base/must":      {},
	"internal/base/agenda":    {},
	"internal/base/chain":     {},
	"internal/base/watch":     {}, // histograms and slow operations: plain values that a core may fill
	"internal/base/metrics":   {"internal/base/watch"},
	"internal/testkit/scene":  {},
	"internal/shell/conf":     {"internal/base/atomicfile", "wire", "internal/base/wrong"}, // the UUID's text form; names of seeded bugs
	"internal/base/wrong":     {},
	"internal/shell/admin":    {"msgr", "wire", "internal/base/printable"},
	"internal/shell/adminc":   {"internal/shell/admin", "clustermap", "msgr", "wire"},
	"internal/shell/mapfile":  {"internal/base/atomicfile", "clustermap", "wire"},
	"internal/base/logs":      {"internal/base/printable"},
	"internal/base/units":     {},
	"internal/base/printable": {},
	"internal/base/blockdev":  {},
	"internal/base/boottime":  {},
	"internal/base/crashdisk": {},
	"internal/base/perm":      {},
	"internal/shell/netaddr":  {"msgr"},
	"internal/base/lean":      {},
	"internal/archtest":       {},
	"internal/doctest":        {},
	"lockcert":                {}, // knows no file system, ours included

	"internal/base/atomicfile": {},
	"internal/base/supervise":  {},
	"internal/shell/monlist":   {"clustermap", "internal/base/atomicfile", "internal/shell/conf"},

	"internal/base/warmup":      {},
	"client/internal/pagebase":  {"internal/base/chain"},
	"client/internal/heldlocks": {"internal/base/mountstate", "wire"},
	"internal/base/mountstate":  {"wire"},

	"internal/shell/access": {"msgr", "wire"},
	"mds/internal/confine":  {"caps", "wire", "mds/internal/errno", "mds/internal/record"},

	"internal/shell/auth":         {"internal/shell/auth/keyring", "internal/shell/conf", "internal/base/atomicfile", "internal/shell/monlist", "clustermap", "msgr", "wire"},
	"internal/shell/auth/keyring": {"wire"},

	"internal/testkit/errtest": {},
	"internal/base/usage":      {"wire"},

	"internal/base/eventlog": {},

	"internal/app/tracecheck": {"caps", "locker"},

	// The assembly behind cmd/capstan, from the top down. No package outside it imports it.
	"internal/app/cluster/node": {
		"internal/app/cluster/exits",
		"internal/app/cluster/connect", "internal/app/cluster/datadir", "clustermap", "internal/shell/adminc",
		"internal/base/atomicfile", "internal/shell/auth", "internal/base/blockdev", "internal/shell/conf",
		"internal/base/metrics", "internal/shell/monlist", "internal/shell/netaddr", "internal/base/supervise", "mon",
		"monc", "msgr", "osd/server/store", "wire",
	},
	"internal/app/csi": {
		"internal/app/csi/attach", "internal/app/csi/host", "internal/app/volume", "internal/app/cluster/connect",
		"internal/app/cluster/localmount", "internal/app/cluster/mount", "fuse", "internal/shell/admin",
		"internal/base/atomicfile", "internal/shell/auth", "internal/shell/conf", "msgr", "wire",
	},
	"internal/app/csi/attach": {"internal/app/cluster/connect", "internal/app/cluster/mount", "client", "wire"},
	"internal/app/csi/host":   {"internal/base/atomicfile"},
	"internal/app/csi/serverpod": {
		"internal/app/cluster/connect", "internal/app/cluster/health", "internal/app/cluster/node",
		"internal/shell/auth", "internal/shell/conf", "clustermap", "msgr", "wire",
	},
	"internal/app/cluster/dev": {
		"internal/app/cluster/exits",
		"internal/app/cluster/connect", "internal/app/cluster/datadir", "internal/app/cluster/mount",
		"internal/app/cluster/proc", "clustermap", "internal/shell/admin", "internal/shell/auth", "internal/shell/conf",
		"internal/shell/monlist", "wire",
	},
	"internal/app/cluster/demo": {
		"internal/app/cluster/connect", "internal/app/cluster/daemon", "internal/app/cluster/datadir",
		"internal/app/cluster/mount", "internal/shell/conf", "msgr", "wire",
	},
	"internal/app/volume": {
		"internal/app/cluster/connect", "internal/app/cluster/mount", "internal/app/cluster/report", "client",
		"internal/shell/adminc", "internal/shell/auth", "internal/shell/conf", "mds", "mon", "monc", "wire",
	},
	"internal/app/cluster/settings": {"internal/shell/adminc", "internal/shell/conf", "wire"},
	"internal/app/cluster/daemon": {
		"internal/app/cluster/settings", "internal/base/logs",
		"internal/base/lean", "internal/app/volume", "internal/app/cluster/exits", "internal/base/eventlog",
		"internal/app/cluster/connect", "internal/app/cluster/datadir", "internal/app/cluster/health",
		"internal/app/cluster/monbackup", "internal/app/cluster/report", "clustermap", "internal/shell/admin", "internal/base/blockdev",
		"internal/base/atomicfile", "internal/shell/auth", "internal/shell/conf", "internal/shell/mapfile",
		"internal/base/metrics", "mds", "mds/server", "mon", "mon/server", "msgr", "osd", "osd/server",
		"osd/server/store", "wire",
	},
	"internal/app/cluster/mount": {
		"internal/app/cluster/connect", "internal/app/cluster/health", "internal/app/cluster/localmount",
		"internal/app/cluster/report", "client", "clustermap", "fuse", "internal/shell/access",
		"fuse/guard", "internal/app/cluster/proc", "internal/app/cluster/session", "internal/base/mountstate", "msgr",
		"internal/shell/admin", "internal/shell/auth", "internal/shell/conf", "internal/base/metrics", "monc", "wire",
	},
	"internal/app/cluster/repair": {
		"internal/app/cluster/connect", "internal/app/cluster/datadir", "internal/app/cluster/health",
		"internal/app/cluster/monbackup", "internal/app/cluster/report", "clustermap", "fsck", "fsck/walk",
		"internal/shell/auth", "internal/shell/mapfile", "mds", "mon", "mon/server", "monc", "msgr", "objecter", "osd",
		"wire",
	},
	"internal/app/cluster/dashboard": {
		"internal/app/cluster/connect", "internal/app/cluster/health", "internal/app/cluster/inspect", "internal/app/cluster/top",
		"internal/app/cluster/why", "internal/shell/adminc", "internal/base/usage", "locker", "internal/base/eventlog", "mon",
	},
	"internal/app/cluster/maintain": {
		"internal/app/cluster/connect", "internal/app/cluster/report", "clustermap", "internal/shell/adminc",
		"internal/shell/auth", "internal/shell/netaddr", "mon", "monc", "msgr", "wire",
	},
	"internal/app/cluster/top": {"internal/shell/adminc", "internal/base/printable", "internal/base/usage", "wire"},
	"internal/app/cluster/why": {
		"internal/app/cluster/connect", "internal/app/cluster/inspect", "internal/app/cluster/localmount",
		"internal/app/cluster/proc", "internal/app/cluster/report", "client", "clustermap",
		"internal/shell/adminc", "internal/base/printable", "mds", "mds/server", "objecter", "osd", "wire",
		"internal/app/cluster/health", "mon", "osd/server",
	},
	"internal/app/cluster/health": {
		"internal/shell/auth", "monc", "internal/shell/admin", "internal/app/cluster/datadir", "internal/shell/conf",
		"internal/app/cluster/connect", "internal/app/cluster/localmount", "internal/app/cluster/report",
		"clustermap", "crush", "internal/shell/adminc", "internal/shell/monlist", "internal/shell/netaddr", "mon",
		"internal/base/printable", "internal/base/watch", "internal/base/wrong", "msgr", "osd/server", "wire",
	},
	"internal/app/cluster/inspect": {
		"internal/app/cluster/connect", "internal/app/cluster/health", "internal/app/cluster/localmount", "internal/shell/admin",
		"internal/shell/adminc", "internal/base/printable", "mds", "osd", "wire", "internal/base/eventlog", "internal/base/units",
	},
	"internal/app/iobench": {"capstanfs"},
	"internal/app/scratch": {
		"internal/app/vfs", "internal/app/cluster/connect", "internal/app/cluster/report", "client",
		"internal/base/perm", "internal/base/printable", "wire",
	},
	"capstanfs": {
		"internal/app/vfs", "internal/app/cluster/connect", "client", "internal/shell/conf", "internal/base/logs",
		"internal/base/perm", "wire",
	},
	"internal/app/vfs": {
		"internal/app/cluster/connect", "internal/app/cluster/session", "client", "internal/shell/access",
		"internal/shell/auth", "internal/base/perm", "monc", "wire",
	},
	"internal/app/cluster/session": {
		"internal/app/cluster/connect", "client", "clustermap", "internal/shell/auth", "internal/shell/conf", "monc", "wire",
	},
	"internal/app/cluster/connect": {
		"internal/app/cluster/datadir", "clustermap", "internal/shell/admin", "internal/shell/adminc",
		"internal/shell/auth", "internal/shell/conf", "internal/base/logs", "internal/base/metrics", "internal/shell/monlist",
		"internal/shell/netaddr", "internal/base/wrong", "mon", "monc", "msgr", "wire",
	},
	"internal/app/cluster/localmount": {
		"internal/app/cluster/proc", "fuse/guard", "internal/shell/admin", "internal/base/printable",
	},
	"internal/app/cluster/exits":     {"internal/app/cluster/connect", "internal/app/cluster/datadir", "wire"},
	"internal/app/cluster/datadir":   {"wire"},
	"internal/app/cluster/proc":      {},
	"internal/app/cluster/monbackup": {"internal/shell/adminc", "internal/shell/mapfile", "mon", "wire"},
	"internal/app/cluster/report":    {"internal/base/metrics", "objecter"},
}

// anything: assembly, whole-cluster tests and their tools. storetest is a conformance test of any
// osd.Store, fakerank a rank to test the client against.
var anything = []string{"cmd/", "integration", "osd/server/store/storetest", "client/fakerank", "sim", "bench/", "explore", "locker/explore"}

// cores are pure: no sockets, files, clocks or goroutines. wire may use time for
// conversions; so may they, for time.Duration and constants (see noClock).
var cores = []string{"mds", "mds/internal/confine", "mds/filelock", "mds/balancer", "osd", "mon", "locker", "caps", "crush", "journal", "clustermap", "fsck", "internal/shell/auth/keyring", "internal/app/tracecheck", "internal/base/usage", "internal/base/units", "internal/base/eventlog"}

var impure = []string{"net", "os", "os/exec", "syscall", "math/rand", "math/rand/v2", "crypto/rand", "io/ioutil",
	"golang.org/x/sys/unix", "sync/atomic", "github.com/rs/zerolog", "log", "log/slog"}

// exempt files sit in a core package but are not part of the core.
var exempt = map[string]string{
	"osd/memstore.go":         "a store for tests and sim, which may run a goroutine of its own",
	"clustermap/placement.go": "a cache of CRUSH results, which all goroutines that hold a map share",
}

type pkg struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
}

func packages(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-e", "-json=ImportPath,Dir,GoFiles,Imports", module+"...")
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	var all []pkg
	for d := json.NewDecoder(strings.NewReader(string(out))); d.More(); {
		var p pkg
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		p.ImportPath = strings.TrimPrefix(p.ImportPath, module)
		all = append(all, p)
	}
	return all
}

func TestImportsPointDownward(t *testing.T) {
	for _, p := range packages(t) {
		if slices.ContainsFunc(anything, func(a string) bool { return strings.HasPrefix(p.ImportPath, a) }) {
			continue
		}
		edges, known := allowed[p.ImportPath]
		for _, imp := range p.Imports {
			to, ours := strings.CutPrefix(imp, module)
			if !ours || to == "internal/base/must" || to == "internal/base/units" || slices.Contains(edges, to) {
				continue
			}
			t.Errorf("%s imports %s: not an edge of DESIGN §1", p.ImportPath, to)
		}
		if !known {
			t.Errorf("%s is a new package: give it a row in internal/archtest", p.ImportPath)
		}
	}
}

// noClock are the names of package time that look at a clock or wait for one.
var noClock = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick"}

func TestCoresArePure(t *testing.T) {
	for _, p := range packages(t) {
		if !slices.Contains(cores, p.ImportPath) {
			continue
		}
		for _, name := range p.GoFiles {
			if exempt[p.ImportPath+"/"+name] == "" {
				pureFile(t, filepath.Join(p.Dir, name), p.ImportPath+"/"+name)
			}
		}
	}
}

func pureFile(t *testing.T, path, name string) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Error(err)
		return
	}
	for _, imp := range f.Imports {
		if what, _ := strconv.Unquote(imp.Path.Value); slices.Contains(impure, what) || strings.HasPrefix(what, "net/") {
			t.Errorf("%s imports %s: a core opens nothing and draws nothing", name, what)
		}
	}
	ast.Inspect(f, func(n ast.Node) bool {
		at := func() string { return name + ":" + strconv.Itoa(fset.Position(n.Pos()).Line) }
		switch n := n.(type) {
		case *ast.GoStmt:
			t.Errorf("%s: a goroutine in a core", at())
		case *ast.SelectStmt, *ast.SendStmt, *ast.ChanType:
			t.Errorf("%s: a channel in a core", at())
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			switch {
			case !ok:
			case x.Name == "time" && slices.Contains(noClock, n.Sel.Name):
				t.Errorf("%s: time.%s in a core: time comes in with events", at(), n.Sel.Name)
			case x.Name == "sync" && n.Sel.Name != "Pool" && n.Sel.Name != "Once" && n.Sel.Name != "OnceValue":
				t.Errorf("%s: sync.%s in a core: the shell holds the lock", at(), n.Sel.Name)
			}
		}
		return true
	})
}
