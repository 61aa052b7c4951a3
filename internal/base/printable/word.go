package printable

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\pL\pN_@%+:,./-][\pL\pN_@%+=:,./-]*$`)

// Word quotes a name for a suggested command, so that a shell passes it on as one argument and runs no part
// of it. The result is safe to print, and has no backtick, which would end the command in a message.
func Word(name string) string {
	switch {
	case plainWord.MatchString(name):
		return name
	case Escape(name) == name && !strings.ContainsAny(name, "`'"):
		return "'" + name + "'"
	}
	var b strings.Builder
	for _, c := range []byte(name) {
		if c < ' ' || c > '~' || strings.IndexByte("`'\\!", c) >= 0 {
			b.WriteByte('\\')
			Writef(&b, "%03o", c)
		} else {
			b.WriteByte(c)
		}
	}
	return "$'" + b.String() + "'"
}

// Words is Word for several arguments.
func Words(names []string) string {
	words := make([]string, len(names))
	for i, name := range names {
		words[i] = Word(name)
	}
	return strings.Join(words, " ")
}
