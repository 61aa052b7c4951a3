package why

import (
	"strings"

	"github.com/capstan-fs/capstan/internal/cluster/report"
	"github.com/capstan-fs/capstan/internal/printable"
)

// Text formats the chains as trees.
func (c *Chains) Text() string {
	var b strings.Builder
	if len(c.Chains) == 0 {
		if c.Question == "" {
			b.WriteString("nothing waits: not in a rank that answered, nor in a mount of this machine\n")
		} else {
			printable.Writef(&b, "nothing waits for or because of %s\n", c.Question)
		}
	}
	for _, l := range c.Chains {
		l.write(&b, "", "")
	}
	for _, n := range c.Notes {
		printable.Writef(&b, "note: %s\n", n)
	}
	return b.String()
}

func (l *Link) write(b *strings.Builder, first, rest string) {
	printable.Writef(b, "%s%s: %s", first, l.At, l.What)
	if l.SinceMs > 0 {
		printable.Writef(b, ", for %s", report.Millis(l.SinceMs))
	}
	if l.DeadlineMs > 0 {
		printable.Writef(b, ", at most %s more", report.Millis(l.DeadlineMs))
	}
	b.WriteByte('\n')
	if l.Do != "" {
		printable.Writef(b, "%s   → %s\n", rest, l.Do)
	}
	for _, on := range l.On {
		on.write(b, rest+"└─ ", rest+"   ")
	}
}
