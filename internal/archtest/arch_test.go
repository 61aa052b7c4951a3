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

// allowed lists, for each package outside the layers of layers_test.go, which of ours it may import.
// internal/base needs no entry, except in the row of a core or of a standalone package.
var allowed = map[string][]string{
	"caps":       {"internal/base/chain"},
	"crush":      {},
	"wire":       {"caps"},
	"locker":     {"caps", "wire"},
	"clustermap": {"crush", "wire"},
	"journal":    {"wire"},
	"mds": { // wrong: seeded bugs, a value in the configuration of whoever has them
		"internal/base/usage", "mds/internal/confine", "locker", "caps", "journal", "clustermap",
		"wire", "mds/filelock", "mds/balancer", "internal/base/agenda", "internal/base/chain",
		"internal/base/wrong", "internal/base/watch", "internal/base/owners", "internal/rankjournal", "internal/base/sessiontable",
		"internal/base/dirquota", "internal/base/layers",
	},
	"internal/rankjournal": {"journal", "wire"}, // outside mds/internal, since fsck reads journals too
	"mds/filelock":         {"wire", "internal/base/wrong"},
	"mds/balancer":         {"wire"},
	"mds/internal/confine": {"caps", "wire", "mds/internal/errno", "mds/internal/record"},
	"osd":                  {"journal", "clustermap", "wire", "internal/base/watch"},
	"mon": { // crush: it builds the CRUSH tree that clustermap carries
		"clustermap", "crush", "wire", "internal/shell/auth/keyring", "internal/base/eventlog", "internal/base/rate",
		"internal/triage", "internal/tolerance",
	},
	"internal/tolerance": {"clustermap", "crush", "wire"},
	"internal/triage":    {"wire"},                                                                                              // outside mon, since health reads its findings
	"fsck":               {"fsck/internal/recheck", "mds", "journal", "wire", "internal/base/owners", "internal/base/lostdata"}, // mds: the records of a rank's objects

	"msgr":     {"wire"},
	"monc":     {"clustermap", "msgr", "wire", "internal/shell/auth/keyring"}, // the line to the monitors that daemons and clients share
	"objecter": {"clustermap", "msgr", "wire", "monc"},
	"fuse": {"client", "wire", "fuse/guard", "fuse/internal/batch", "fuse/internal/inotify",
		"fuse/internal/hold", "fuse/internal/pathfd", "fuse/internal/replay", "fuse/internal/thread", "internal/shell/mountapi"},

	"fsck/internal/extsort": {},
	"fsck/internal/guess":   {"mds", "wire", "internal/base/xattr"},
	"fsck/internal/recheck": {"mds", "wire"},
	"fsck/walk":             {"fsck", "fsck/internal/extsort", "fsck/internal/guess", "fsck/internal/recheck", "mds", "journal", "internal/rankjournal", "clustermap", "wire"}, // mds, clustermap: it lets a rank's core bring the journal into the objects
	"mds/server": { // journal: it does the core's I/O on the rank's journal objects
		"mds/internal/env", "mds/internal/fairshare", "mds/internal/locksvc", "mds/internal/objio", "mds/internal/snaptable",
		"internal/shell/access", "mds", "mds/balancer", "objecter",
		"monc", "msgr", "wire", "clustermap", "journal", "internal/shell/admin", "internal/shell/netprobe",
	},
	"osd/server": {
		"internal/shell/access", "osd", "osd/server/store", "internal/shell/mapfile", "objecter",
		"monc", "msgr", "wire", "clustermap", "internal/shell/admin", "internal/shell/netprobe", "internal/triage",
	},
	"osd/server/store": {"osd", "osd/internal/throttle", "clustermap", "journal", "wire"}, // osd: the Store interface it implements
	"mon/server": {
		"internal/shell/access", "internal/shell/conf", "internal/shell/netaddr", "mon",
		"internal/shell/auth", "internal/shell/auth/keyring", "msgr", "wire", "clustermap",
		"internal/shell/admin",
	},

	"internal/inherited":    {},
	"fuse/internal/hold":    {"fuse/internal/ustat"},
	"fuse/internal/pathfd":  {},
	"fuse/internal/replay":  {"wire", "fuse/internal/inotify", "fuse/internal/pathfd"},
	"fuse/internal/thread":  {},
	"fuse/guard":            {"internal/inherited"},
	"fuse/internal/batch":   {"wire"},
	"fuse/internal/ustat":   {"internal/inherited"},
	"fuse/internal/inotify": {"wire"},
	"lockcert":              {},
	"internal/archtest":     {},
	"internal/doctest":      {},
}

// standalone packages do not import internal/base. The first two start other processes from their
// init, before the packages of a mount are initialised. lockcert knows no file system, ours included.
var standalone = []string{"fuse/guard", "fuse/internal/ustat", "lockcert"}

// anything: assembly, whole-cluster tests and their tools. storetest is a conformance test of any
// osd.Store, fakerank a rank to test the client against, clienttest the fixture of its components.
var anything = []string{"cmd/", "integration", "osd/server/store/storetest", "client/fakerank", "client/internal/clienttest", "sim", "bench", "explore", "locker/explore"}

// cores are pure: no sockets, files, clocks or goroutines. wire may use time for
// conversions; so may they, for time.Duration and constants (see noClock).
var cores = []string{"mds", "mds/internal/confine", "mds/filelock", "mds/balancer", "osd", "mon", "locker", "caps", "crush", "journal", "internal/rankjournal", "internal/triage", "internal/tolerance", "clustermap", "fsck", "internal/shell/auth/keyring", "internal/base/ordset", "internal/app/tracecheck", "internal/base/usage", "internal/base/sessiontable", "internal/base/rate", "internal/base/units", "internal/base/eventlog", "internal/base/xattr"}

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
	Deps       []string
}

func packages(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-e", "-json=ImportPath,Dir,GoFiles,Imports,Deps", module+"...")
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
		if _, known := allowed[p.ImportPath]; !known && layerOf(p.ImportPath) == listed {
			t.Errorf("%s is a new package: give it a row in internal/archtest", p.ImportPath)
		}
		for _, imp := range p.Imports {
			if to, ours := strings.CutPrefix(imp, module); ours && !mayImport(p.ImportPath, to) {
				t.Errorf("%s imports %s: not an edge of DESIGN §1", p.ImportPath, to)
			}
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
