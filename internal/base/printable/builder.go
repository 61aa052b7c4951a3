package printable

import "strings"

// Writef is Fprintf to a builder, which cannot fail.
func Writef(b *strings.Builder, format string, a ...any) { _, _ = Fprintf(b, format, a...) }
