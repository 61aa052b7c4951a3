// Package printable makes text that users chose, such as file names, safe to print: it cannot
// start a new line or column, or send commands to a terminal.
package printable

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Escape writes control characters, line separators, direction overrides and bytes that are not
// UTF-8 as Go escapes. Backslashes stay, so escaping twice changes nothing.
func Escape(s string) string {
	var b strings.Builder
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		char := s[:size]
		if r == utf8.RuneError && size == 1 || unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control) {
			char = strings.Trim(strconv.QuoteToASCII(char), `"`)
		}
		b.WriteString(char)
		s = s[size:]
	}
	return b.String()
}

// Fprintf is fmt.Fprintf with the strings and errors among args escaped.
func Fprintf(w io.Writer, format string, args ...any) (int, error) {
	escaped := slices.Clone(args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case string:
			escaped[i] = Escape(arg)
		case error:
			escaped[i] = Escape(arg.Error())
		}
	}
	return fmt.Fprintf(w, format, escaped...)
}

// Message escapes a message that has lines and indentation of its own. Those stay, except inside
// the inputs that the message repeats.
func Message(text string, inputs []string) string {
	for _, in := range inputs {
		text = strings.ReplaceAll(text, in, Escape(in))
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		rest := strings.TrimLeft(line, "\t")
		lines[i] = line[:len(line)-len(rest)] + Escape(rest)
	}
	return strings.Join(lines, "\n")
}
