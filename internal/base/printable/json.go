package printable

import (
	"fmt"
	"unicode"
	"unicode/utf8"
)

// JSON rewrites the output of encoding/json so that it is safe to print, and means the same. That
// package leaves DEL, the C1 controls and direction overrides as they are.
func JSON(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for _, r := range string(text) {
		if r > '~' && unicode.In(r, unicode.Cc, unicode.Bidi_Control) {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}
