package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The ways in which a test comes to depend on chance.
const (
	ownSeed  = "take seeds from package seeds, or use property.Check"
	ownLoop  = "wait with testkit.Await"
	ownLimit = "limit the wait with testkit.TimeLeft"
)

// ownWaits are the paths that may wait in their own way, as may every file that imports synctest.
var ownWaits = map[string]string{
	"sim/livesim/":                 "virtual time",
	"internal/shell/auth/":         "virtual time",
	"internal/testkit/await.go":    "it is the one way",
	"integration/leash/":           "it acts after the deadline",
	"integration/internal/differ/": "its workers are processes without a test",
}

func TestTestsLeaveNothingToChance(t *testing.T) {
	forEachGoFile(t, func(tree fs.FS, name string) error {
		under := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
		// testrun draws the seeds of the soak, and property configures rapid.
		choosesSeeds := under("integration/internal/testrun/") || under("internal/testkit/property/")
		if choosesSeeds || !strings.HasSuffix(name, "_test.go") && !under("integration/") && !under("internal/testkit/") {
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		mayWait := strings.Contains(string(source), `"testing/synctest"`)
		for prefix := range ownWaits {
			mayWait = mayWait || under(prefix)
		}
		return findChance(string(source), func(line int, advice string) {
			if advice == ownSeed || !mayWait {
				t.Errorf("%s:%d: %s", name, line, advice)
			}
		})
	})
}

func TestChanceIsRecognized(t *testing.T) {
	for code, want := range map[string]string{
		`seed := uint64(time.Now().UnixNano())`:         ownSeed,
		`_ = Config{Seed: uint64(time.Now().Unix())}`:   ownSeed,
		`rand.NewPCG(uint64(time.Now().UnixNano()), 0)`: ownSeed,
		`rand.IntN(3)`:                                                 ownSeed,
		`rapid.Check(t, f)`:                                            ownSeed,
		`for !done() { time.Sleep(d) }`:                                ownLoop,
		`for { if done() { break }; time.Sleep(d) }`:                   ownLoop,
		`for !done() { if time.Now().After(end) { t.Fatal() } }`:       ownLoop,
		`for ; time.Now().Before(e); time.Sleep(d) { if a { break } }`: ownLoop,
		`select { case <-time.After(time.Second): t.Fatal() }`:         ownLimit,
		`select { case <-time.After(testkit.TimeLeft(t)): t.Fatal() }`: "",
		`for time.Now().Before(end) { write(); time.Sleep(d) }`:        "",
		`rng.IntN(3)`: "",
	} {
		var got string
		err := findChance("package p; func f() {"+code+"}", func(_ int, advice string) { got += advice })
		if err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", code, got, err, want)
		}
	}
}

// These match the function of a call.
var (
	unseeded  = regexp.MustCompile(`^(m?rand\.(N|U?[iI]nt\d*[nN]?|\w*Float\d+|Perm|Shuffle)|(rapid|quick)\.(Make)?Check\w*)$`)
	newSource = regexp.MustCompile(`rand\.New(PCG|Source|ChaCha8)$`)
	varies    = regexp.MustCompile(`^(time\.Now\(\)\.(Unix|Nano)|os\.Getpid)`)
	compares  = regexp.MustCompile(`^time\.Now\(\)\.(After|Before)$`)
	sleeps    = regexp.MustCompile(`^time\.Sleep$`)
	expires   = regexp.MustCompile(`^time\.After$`)
	timeLeft  = regexp.MustCompile(`^testkit\.TimeLeft$`)
	fails     = regexp.MustCompile(`(\.Fatalf?|\bt\.Errorf?|\.Timeoutf)$`)
)

func findChance(source string, report func(line int, advice string)) error {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "", source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for n := range ast.Preorder(f) {
		if advice := adviceFor(n); advice != "" {
			report(fset.Position(n.Pos()).Line, advice)
		}
	}
	return nil
}

func adviceFor(n ast.Node) string {
	isSeed := func(e ast.Expr) bool { return strings.Contains(strings.ToLower(types.ExprString(e)), "seed") }
	switch n := n.(type) {
	case *ast.CallExpr:
		if name := types.ExprString(n.Fun); unseeded.MatchString(name) || newSource.MatchString(name) && calls(n, varies) {
			return ownSeed
		}
	case *ast.AssignStmt:
		if slices.ContainsFunc(n.Lhs, isSeed) && calls(n, varies) {
			return ownSeed
		}
	case *ast.KeyValueExpr:
		if isSeed(n.Key) && calls(n.Value, varies) {
			return ownSeed
		}
	case *ast.ForStmt:
		if polls(n) {
			return ownLoop
		}
	case *ast.CommClause:
		if calls(n.Comm, expires) && !calls(n.Comm, timeLeft) && calls(n, fails) {
			return ownLimit
		}
	}
	return ""
}

// polls tells a loop that waits from one that paces some work.
func polls(loop *ast.ForStmt) bool {
	pauses := calls(loop.Post, sleeps)
	var works, leaves bool
	for _, stmt := range loop.Body.List {
		if _, isCall := stmt.(*ast.ExprStmt); isCall && calls(stmt, sleeps) {
			pauses = true
			continue
		}
		works = true
		if branch, ok := stmt.(*ast.IfStmt); ok {
			if calls(branch.Cond, compares) && calls(branch.Body, fails) {
				return true
			}
			leaves = leaves || onlyLeaves(branch.Body)
		}
	}
	endless := loop.Cond == nil || calls(loop.Cond, compares)
	return pauses && (!works || endless && leaves)
}

func onlyLeaves(block *ast.BlockStmt) bool {
	if len(block.List) != 1 {
		return false
	}
	switch block.List[0].(type) {
	case *ast.ReturnStmt, *ast.BranchStmt:
		return true
	}
	return false
}

// calls reports whether root, which may be nil, holds a call of such a function.
func calls(root ast.Node, function *regexp.Regexp) bool {
	if root == nil {
		return false
	}
	for n := range ast.Preorder(root) {
		if call, ok := n.(*ast.CallExpr); ok && function.MatchString(types.ExprString(call.Fun)) {
			return true
		}
	}
	return false
}
