package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	// suggestedCommand matches a command in backticks, or after a colon, a parenthesis or an indent.
	suggestedCommand = regexp.MustCompile("`(?:capstan|journalctl|systemctl|kubectl|helm|mv|rm|chown|chmod) [^`]*|" +
		"(?:[(:] *|  |with )(?:capstan|umount|mkdir) [^`,;:)\n]*")
	formatVerb = regexp.MustCompile(`%[-+# 0-9.*]*(?:\[(\d+)\])?([a-zA-Z%])`)
	// needsNoQuotes matches quoted arguments, and the usual names of numbers and of words from a fixed list.
	needsNoQuotes = regexp.MustCompile(`^printable\.Words?\(|(?:^|\.)(?:pg|PG|id|ids\[i\]|role|domain|t)$`)
)

// People paste the commands that Capstan suggests into root's shell, and others may have chosen the names.
// The monitors' core cannot import package printable, and prints only names that mon.CheckName allows.
func TestSuggestedCommandsQuoteTheirNames(t *testing.T) {
	forEachGoFile(t, func(tree fs.FS, name string) error {
		top, _, _ := strings.Cut(name, "/")
		if strings.HasSuffix(name, "_test.go") || slices.Contains([]string{"bench", "integration", "sim", "mon"}, top) {
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		fset := token.NewFileSet()
		f, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(f) {
			if call, isCall := n.(*ast.CallExpr); isCall {
				for _, arg := range unquotedArguments(call.Args) {
					t.Errorf("%s: a suggested command has %s: pass it through printable.Word", fset.Position(arg.Pos()), types.ExprString(arg))
				}
			}
		}
		return nil
	})
}

// unquotedArguments takes each string among the arguments of a call for a format.
func unquotedArguments(args []ast.Expr) (unquoted []ast.Expr) {
	for i, arg := range args {
		format := constantText(arg)
		commands := suggestedCommand.FindAllStringIndex(format, -1)
		operand := i
		for _, verb := range formatVerb.FindAllStringSubmatchIndex(format, -1) {
			letter := format[verb[4]:verb[5]]
			if letter == "%" {
				continue
			}
			operand += 1 + strings.Count(format[verb[0]:verb[1]], "*")
			if verb[2] >= 0 {
				index, _ := strconv.Atoi(format[verb[2]:verb[3]]) // the pattern admits only digits
				operand = i + index
			}
			inCommand := slices.ContainsFunc(commands, func(at []int) bool { return at[0] <= verb[0] && verb[0] < at[1] })
			if inCommand && strings.Contains("svq", letter) && operand < len(args) && !needsNoQuotes.MatchString(types.ExprString(args[operand])) {
				unquoted = append(unquoted, args[operand])
			}
		}
	}
	return unquoted
}

// constantText joins the literals of a concatenation.
func constantText(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return constantText(e.X) + constantText(e.Y)
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value) // a number has none
		return text
	}
	return ""
}
