package archtest

import (
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const clientInternal = module + "client/internal/"

// A field that a package of client/internal declares is written only by that package, except as these
// tables say. An entry that nothing needs any more fails the test too.

// clientValues hold no component's state: whoever has one may fill it in.
var clientValues = strings.Fields(`
	author.Author author.Run buffer.Need buffer.Verdict dentry.Fact dentry.Page extent.Extent extent.Range fileio.WriteFlags
	inode.Attr inode.Entry loss.Entry objio.Request op.Caller reply.Inodes`)

// clientComponentTypes have settings and references to each other, which package client sets.
var clientComponentTypes = strings.Fields(`
	capability.Manager delegation.Manager fileio.Files filelock.Locks inode.Table namespace.Namespace
	op.Env pace.Pacer prefetch.Walker recovery.Recovery reply.Applier request.Sender session.Set
	snapview.View trim.Trimmer`)

// clientOwners names the package that owns a field in another package's structure.
var clientOwners = map[string]string{
	"inode.Inode.At":           "capability",
	"inode.Inode.Version":      "capability",
	"inode.Inode.Buffer":       "writeback",
	"inode.Inode.Ahead":        "fileio",
	"inode.Inode.Mapping":      "kernelcache",
	"inode.Inode.StatAhead":    "prefetch",
	"inode.Inode.LockUID":      "filelock",
	"inode.Inode.Stranded":     "recovery",
	"inode.Inode.Unwanted":     "trim",
	"inode.Dir.AskReadAt":      "dormant",
	"inode.Dir.Moved":          "request",
	"inode.Dir.Shared":         "capability",
	"inode.Dir.UsedAt":         "namespace",
	"inode.Handle.CheckedCaps": "permission",
	"inode.Handle.Listed":      "namespace",

	"dentry.Part.Gone":         "request",
	"dentry.Part.Rank":         "request",
	"readahead.Chunk.Pooled":   "fileio",
	"request.Call.Unconfirmed": "reply",

	// A mount connects its kernel after the client has been built.
	"quota.Quotas.Kernel":      "kernelcache",
	"request.Sender.PagesWait": "kernelcache",
}

// clientShared lists the other writers of fields that have no single owner yet. Add nothing to it.
var clientShared = map[string]string{
	// The package that starts a call prepares it, and package reply completes it.
	"request.Call.Age":         "reply",
	"request.Call.Awaits":      "delegation reply",
	"request.Call.OnAbandon":   "filelock",
	"request.Call.OnReply":     "filelock quota recovery",
	"request.Call.Replay":      "reply",
	"request.Call.SavedUnlock": "filelock recovery",
	"request.Call.Through":     "filelock",
	"request.Call.Target":      "reply",
	"session.Call.Abandoned":   "prefetch recovery request",
	"session.Call.Asked":       "filelock",
	"session.Call.Async":       "delegation",
	"session.Call.Cancelled":   "filelock",
	"session.Call.Owner":       "request",
	"session.Call.Progress":    "delegation filelock prefetch request",
	"session.Call.Reclaims":    "recovery",
	"session.Call.Reply":       "delegation recovery reply",
	"session.Call.Req":         "request",
	"op.Op.Background":         "atime inode",

	// A takeover fills in a client that has not begun to serve, or ends one.
	"inode.Table.Root":    "takeover",
	"op.Env.Leaving":      "takeover",
	"op.Env.State":        "takeover",
	"session.Set.Closing": "takeover",
	"session.Set.Life":    "takeover",
	"session.Set.Resumer": "takeover",
}

func TestClientStateHasOneOwner(t *testing.T) {
	needed := map[string]bool{}
	for _, w := range foreignWrites(t, module+"client/...") {
		isWiring := w.writer == "client" && slices.Contains(clientComponentTypes, w.structure)
		switch {
		case w.writer == "clienttest": // only tests import it
		case isWiring || slices.Contains(clientValues, w.structure):
			needed[w.structure] = true
		case clientOwners[w.field] == w.writer || slices.Contains(strings.Fields(clientShared[w.field]), w.writer):
			needed[w.field+" by "+w.writer] = true
		default:
			t.Errorf("%s: package %s writes %s: ask its owner for the change, with a method that states the rule",
				w.at, w.writer, w.field)
		}
	}
	entries := slices.Concat(clientValues, clientComponentTypes)
	for _, table := range []map[string]string{clientOwners, clientShared} {
		for field, writers := range table {
			for writer := range strings.FieldsSeq(writers) {
				entries = append(entries, field+" by "+writer)
			}
		}
	}
	for _, entry := range entries {
		if !needed[entry] {
			t.Errorf("nothing writes %s any more: remove its entry", entry)
		}
	}
}

// foreignWrite is a write to a field from outside the package that declares it.
type foreignWrite struct {
	at               token.Position
	writer           string // "fileio"
	structure, field string // "inode.Inode" and "inode.Inode.Attr"
}

// foreignWrites type-checks the packages of a pattern, without their tests.
func foreignWrites(t *testing.T, pattern string) (writes []foreignWrite) {
	t.Helper()
	cmd := exec.Command("go", "list", "-deps", "-export", "-json=ImportPath,Dir,GoFiles,Export,DepOnly", pattern)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	fset, exports := token.NewFileSet(), map[string]string{}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(pkg string) (io.ReadCloser, error) {
		return os.Open(exports[pkg])
	})}
	for d := json.NewDecoder(strings.NewReader(string(out))); d.More(); { // dependencies come first
		var p struct {
			pkg
			Export  string
			DepOnly bool
		}
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if p.DepOnly {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, f)
		}
		finder := writeFinder{fset: fset, writer: p.ImportPath, info: &types.Info{
			Types: map[ast.Expr]types.TypeAndValue{}, Selections: map[*ast.SelectorExpr]*types.Selection{}}}
		if _, err := config.Check(p.ImportPath, fset, files, finder.info); err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			ast.Inspect(f, finder.visit)
		}
		writes = append(writes, finder.found...)
	}
	return writes
}

// writeFinder looks through the files of one package.
type writeFinder struct {
	fset   *token.FileSet
	info   *types.Info
	writer string
	found  []foreignWrite
}

func (w *writeFinder) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for _, target := range n.Lhs {
			w.written(target)
		}
	case *ast.IncDecStmt:
		w.written(n.X)
	case *ast.UnaryExpr:
		// A pointer to a client's structure is harmless, since writes through it are found in turn.
		// An atomic value has no writes but its methods.
		t := w.info.TypeOf(n.X)
		if n.Op == token.AND && clientStructure(t) == nil && !strings.HasPrefix(t.String(), "sync/atomic.") {
			w.written(n.X)
		}
	}
	return true
}

// written finds the innermost of the client's structures that contains e.
func (w *writeFinder) written(e ast.Expr) {
	switch e := ast.Unparen(e).(type) {
	case *ast.IndexExpr:
		w.written(e.X)
	case *ast.StarExpr:
		w.add(e, clientStructure(w.info.TypeOf(e)), "*")
	case *ast.SelectorExpr:
		selection := w.info.Selections[e]
		if selection == nil {
			return // a variable of another package
		}
		holder, behindPointer := holderOf(selection)
		if structure := clientStructure(holder); structure != nil {
			w.add(e, structure, e.Sel.Name)
		} else if !behindPointer {
			w.written(e.X)
		}
	}
}

func (w *writeFinder) add(e ast.Expr, structure *types.TypeName, field string) {
	if structure == nil || structure.Pkg().Path() == w.writer {
		return
	}
	name := structure.Pkg().Name() + "." + structure.Name()
	w.found = append(w.found, foreignWrite{w.fset.Position(e.Pos()), path.Base(w.writer), name, name + "." + field})
}

// holderOf returns the structure that declares a selected field, which may be an embedded one, and
// reports whether a pointer leads to it.
func holderOf(s *types.Selection) (holder types.Type, behindPointer bool) {
	next := s.Recv()
	for _, i := range s.Index() {
		holder = next
		if p, is := holder.Underlying().(*types.Pointer); is {
			holder, behindPointer = p.Elem(), true
		}
		next = holder.Underlying().(*types.Struct).Field(i).Type()
	}
	return holder, behindPointer
}

// clientStructure returns the name of a struct type of client/internal, or nil for any other type.
func clientStructure(t types.Type) *types.TypeName {
	named, is := types.Unalias(t).(*types.Named)
	if !is || named.Obj().Pkg() == nil || !strings.HasPrefix(named.Obj().Pkg().Path(), clientInternal) {
		return nil
	}
	if _, is := named.Underlying().(*types.Struct); !is {
		return nil
	}
	return named.Obj()
}
