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

// allowed lists, for each package, which of ours it may import besides internal/must. A
// package that is missing here may import nothing of ours; those of `anything` may import all.
var allowed = map[string][]string{
	"caps":                  {"internal/chain"},
	"crush":                 {},
	"wire":                  {"caps"},
	"locker":                {"caps", "wire"},
	"clustermap":            {"crush", "wire"},
	"journal":               {"wire"},
	"mds":                   {"internal/usage", "mds/internal/confine", "locker", "caps", "journal", "clustermap", "wire", "mds/filelock", "mds/balancer", "internal/agenda", "internal/chain", "internal/wrong", "internal/watch"}, // wrong: seeded bugs, a value in the configuration of whoever has them
	"mds/filelock":          {"wire", "internal/wrong"},
	"mds/balancer":          {"wire"},
	"osd":                   {"journal", "clustermap", "wire", "internal/watch"},
	"mon":                   {"clustermap", "crush", "wire", "internal/auth/keyring", "internal/eventlog"}, // crush: it builds the CRUSH tree that clustermap carries
	"msgr":                  {"wire"},
	"monc":                  {"clustermap", "msgr", "wire"}, // the line to the monitors that daemons and clients share
	"objecter":              {"clustermap", "msgr", "wire", "monc", "internal/chain", "internal/watch"},
	"client":                {"internal/mountstate", "internal/chain", "client/internal/pagebase", "client/internal/heldlocks", "caps", "clustermap", "objecter", "monc", "msgr", "wire", "internal/watch", "internal/wrong", "internal/boottime", "internal/perm"}, // monc: it dials the monitors itself
	"fuse":                  {"internal/mountstate", "internal/perm", "client", "wire", "internal/wrong", "fuse/guard", "fuse/internal/ustat"},
	"fuse/internal/ustat":   {},
	"fuse/guard":            {},                         // another process: it begins before the packages of a mount do
	"fsck":                  {"mds", "journal", "wire"}, // mds: the records of a rank's objects
	"fsck/internal/extsort": {},
	"fsck/walk":             {"fsck", "fsck/internal/extsort", "mds", "journal", "clustermap", "wire"},                                                                                                                                                      // mds, clustermap: it lets a rank's core bring the journal into the objects
	"mds/server":            {"mds/internal/fairshare", "internal/usage", "internal/access", "mds", "mds/balancer", "objecter", "monc", "msgr", "wire", "clustermap", "journal", "internal/admin", "internal/watch", "internal/wrong", "internal/boottime"}, // journal: it does the core's I/O on the rank's journal objects
	"osd/server":            {"internal/access", "osd", "osd/server/store", "internal/mapfile", "objecter", "monc", "msgr", "wire", "clustermap", "internal/admin", "internal/watch", "internal/boottime"},
	"osd/server/store":      {"osd", "clustermap", "journal", "wire", "internal/blockdev", "internal/chain", "internal/crashdisk", "internal/watch"}, // osd: the Store interface it implements
	"mon/server":            {"internal/access", "internal/conf", "internal/eventlog", "internal/netaddr", "mon", "internal/auth", "internal/auth/keyring", "msgr", "wire", "clustermap", "internal/admin"},
	"internal/must":         {},
	"internal/agenda":       {},
	"internal/chain":        {},
	"internal/watch":        {}, // histograms and slow operations: plain values that a core may fill
	"internal/metrics":      {"internal/watch"},
	"internal/scene":        {},
	"internal/conf":         {"internal/atomicfile", "wire", "internal/wrong"}, // the UUID's text form; names of seeded bugs
	"internal/wrong":        {},
	"internal/admin":        {"msgr", "wire", "internal/printable"},
	"internal/adminc":       {"internal/admin", "clustermap", "msgr", "wire"},
	"internal/mapfile":      {"internal/atomicfile", "clustermap", "wire"},
	"internal/logs":         {"internal/printable"},
	"internal/units":        {},
	"internal/printable":    {},
	"internal/blockdev":     {},
	"internal/boottime":     {},
	"internal/crashdisk":    {},
	"internal/perm":         {},
	"internal/netaddr":      {"msgr"},
	"internal/lean":         {},
	"internal/archtest":     {},
	"internal/doctest":      {},
	"lockcert":              {}, // knows no file system, ours included

	"internal/atomicfile": {},
	"internal/supervise":  {},
	"internal/monlist":    {"clustermap", "internal/atomicfile", "internal/conf"},

	"internal/warmup":           {},
	"client/internal/pagebase":  {"internal/chain"},
	"client/internal/heldlocks": {"internal/mountstate", "wire"},
	"internal/mountstate":       {"wire"},

	"internal/access":      {"msgr", "wire"},
	"mds/internal/confine": {"caps", "wire", "mds/internal/errno", "mds/internal/record"},

	"internal/auth":         {"internal/auth/keyring", "internal/conf", "internal/atomicfile", "internal/monlist", "clustermap", "msgr", "wire"},
	"internal/auth/keyring": {"wire"},

	"internal/errtest": {},
	"internal/usage":   {"wire"},

	"internal/eventlog": {},

	"internal/tracecheck": {"caps", "locker"},

	// The assembly behind cmd/capstan, from the top down. No package outside it imports it.
	"internal/cluster/node": {
		"internal/cluster/exits",
		"internal/cluster/connect", "internal/cluster/datadir", "clustermap", "internal/adminc",
		"internal/atomicfile", "internal/auth", "internal/blockdev", "internal/conf",
		"internal/metrics", "internal/monlist", "internal/netaddr", "internal/supervise", "mon",
		"monc", "msgr", "osd/server/store", "wire",
	},
	"internal/csi": {
		"internal/csi/attach", "internal/csi/host", "internal/volume", "internal/cluster/connect",
		"internal/cluster/localmount", "internal/cluster/mount", "fuse", "internal/admin",
		"internal/atomicfile", "internal/auth", "internal/conf", "msgr", "wire",
	},
	"internal/csi/attach": {"internal/cluster/connect", "internal/cluster/mount", "client", "wire"},
	"internal/csi/host":   {"internal/atomicfile"},
	"internal/csi/serverpod": {
		"internal/cluster/connect", "internal/cluster/health", "internal/cluster/node",
		"internal/auth", "internal/conf", "clustermap", "msgr", "wire",
	},
	"internal/cluster/dev": {
		"internal/cluster/exits",
		"internal/cluster/connect", "internal/cluster/datadir", "internal/cluster/mount",
		"internal/cluster/proc", "clustermap", "internal/admin", "internal/auth", "internal/conf",
		"internal/monlist", "wire",
	},
	"internal/cluster/demo": {
		"internal/cluster/connect", "internal/cluster/daemon", "internal/cluster/datadir",
		"internal/cluster/mount", "internal/conf", "msgr", "wire",
	},
	"internal/volume": {
		"internal/cluster/connect", "internal/cluster/mount", "internal/cluster/report", "client",
		"internal/adminc", "internal/auth", "internal/conf", "mds", "mon", "monc", "wire",
	},
	"internal/cluster/settings": {"internal/adminc", "internal/conf", "wire"},
	"internal/cluster/daemon": {
		"internal/cluster/settings", "internal/logs",
		"internal/lean", "internal/volume", "internal/cluster/exits", "internal/eventlog",
		"internal/cluster/connect", "internal/cluster/datadir", "internal/cluster/health",
		"internal/cluster/monbackup", "internal/cluster/report", "clustermap", "internal/admin", "internal/blockdev",
		"internal/atomicfile", "internal/auth", "internal/conf", "internal/mapfile",
		"internal/metrics", "mds", "mds/server", "mon", "mon/server", "msgr", "osd", "osd/server",
		"osd/server/store", "wire",
	},
	"internal/cluster/mount": {
		"internal/cluster/connect", "internal/cluster/health", "internal/cluster/localmount",
		"internal/cluster/report", "client", "clustermap", "fuse", "internal/access",
		"fuse/guard", "internal/cluster/proc", "internal/cluster/session", "internal/mountstate", "msgr",
		"internal/admin", "internal/auth", "internal/conf", "internal/metrics", "monc", "wire",
	},
	"internal/cluster/repair": {
		"internal/cluster/connect", "internal/cluster/datadir", "internal/cluster/health",
		"internal/cluster/monbackup", "internal/cluster/report", "clustermap", "fsck", "fsck/walk",
		"internal/auth", "internal/mapfile", "mds", "mon", "mon/server", "monc", "msgr", "objecter", "osd",
		"wire",
	},
	"internal/cluster/dashboard": {
		"internal/cluster/connect", "internal/cluster/health", "internal/cluster/inspect", "internal/cluster/top",
		"internal/cluster/why", "internal/adminc", "internal/usage", "locker", "internal/eventlog", "mon",
	},
	"internal/cluster/maintain": {
		"internal/cluster/connect", "internal/cluster/report", "clustermap", "internal/adminc",
		"internal/auth", "internal/netaddr", "mon", "monc", "msgr", "wire",
	},
	"internal/cluster/top": {"internal/adminc", "internal/printable", "internal/usage", "wire"},
	"internal/cluster/why": {
		"internal/cluster/connect", "internal/cluster/inspect", "internal/cluster/localmount",
		"internal/cluster/proc", "internal/cluster/report", "client", "clustermap",
		"internal/adminc", "internal/printable", "mds", "mds/server", "objecter", "osd", "wire",
		"internal/cluster/health", "mon", "osd/server",
	},
	"internal/cluster/health": {
		"internal/auth", "monc", "internal/admin", "internal/cluster/datadir", "internal/conf",
		"internal/cluster/connect", "internal/cluster/localmount", "internal/cluster/report",
		"clustermap", "crush", "internal/adminc", "internal/monlist", "internal/netaddr", "mon",
		"internal/printable", "internal/watch", "internal/wrong", "msgr", "osd/server", "wire",
	},
	"internal/cluster/inspect": {
		"internal/cluster/connect", "internal/cluster/health", "internal/cluster/localmount", "internal/admin",
		"internal/adminc", "internal/printable", "mds", "osd", "wire", "internal/eventlog", "internal/units",
	},
	"internal/iobench": {"capstanfs"},
	"internal/scratch": {
		"internal/vfs", "internal/cluster/connect", "internal/cluster/report", "client",
		"internal/perm", "internal/printable", "wire",
	},
	"capstanfs": {
		"internal/vfs", "internal/cluster/connect", "client", "internal/conf", "internal/logs",
		"internal/perm", "wire",
	},
	"internal/vfs": {
		"internal/cluster/connect", "internal/cluster/session", "client", "internal/access",
		"internal/auth", "internal/perm", "monc", "wire",
	},
	"internal/cluster/session": {
		"internal/cluster/connect", "client", "clustermap", "internal/auth", "internal/conf", "monc", "wire",
	},
	"internal/cluster/connect": {
		"internal/cluster/datadir", "clustermap", "internal/admin", "internal/adminc",
		"internal/auth", "internal/conf", "internal/logs", "internal/metrics", "internal/monlist",
		"internal/netaddr", "internal/wrong", "mon", "monc", "msgr", "wire",
	},
	"internal/cluster/localmount": {
		"internal/cluster/proc", "fuse/guard", "internal/admin", "internal/printable",
	},
	"internal/cluster/exits":     {"internal/cluster/connect", "internal/cluster/datadir", "wire"},
	"internal/cluster/datadir":   {"wire"},
	"internal/cluster/proc":      {},
	"internal/cluster/monbackup": {"internal/adminc", "internal/mapfile", "mon", "wire"},
	"internal/cluster/report":    {"internal/metrics", "objecter"},
}

// anything: assembly, whole-cluster tests and their tools. storetest is a conformance test of any
// osd.Store, fakerank a rank to test the client against.
var anything = []string{"cmd/", "integration", "osd/server/store/storetest", "client/fakerank", "sim", "bench/", "explore", "locker/explore"}

// cores are pure: no sockets, files, clocks or goroutines. wire may use time for
// conversions; so may they, for time.Duration and constants (see noClock).
var cores = []string{"mds", "mds/internal/confine", "mds/filelock", "mds/balancer", "osd", "mon", "locker", "caps", "crush", "journal", "clustermap", "fsck", "internal/auth/keyring", "internal/tracecheck", "internal/usage", "internal/units", "internal/eventlog"}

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
			if !ours || to == "internal/must" || to == "internal/units" || slices.Contains(edges, to) {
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
