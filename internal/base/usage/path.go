package usage

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Text writes the bytes of name that are not UTF-8 as \xNN. JSON would make them all the same.
func Text(name string) string {
	if utf8.ValidString(name) {
		return name
	}
	var b []byte
	for len(name) > 0 {
		r, size := utf8.DecodeRuneInString(name)
		if r == utf8.RuneError && size == 1 {
			b = fmt.Appendf(b, `\x%02x`, name[0])
		} else {
			b = append(b, name[:size]...)
		}
		name = name[size:]
	}
	return string(b)
}

// Within reports whether path is dir or lies below it.
func Within(path, dir string) bool {
	rest, ok := strings.CutPrefix(path, dir)
	return ok && (rest == "" || rest[0] == '/' || dir == "/")
}

// Parent returns the directory above an absolute path. The root is its own parent.
func Parent(path string) string {
	if i := strings.LastIndexByte(path, '/'); i > 0 {
		return path[:i]
	}
	return "/"
}

// commonAncestor returns the deepest directory that holds two absolute paths.
func commonAncestor(a, b string) string {
	for a != "/" && !Within(b, a) {
		a = Parent(a)
	}
	return a
}
