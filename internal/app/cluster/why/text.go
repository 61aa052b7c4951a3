package why

import (
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// maxUnavailable is how many things Text explains in full. The others get one line each.
const maxUnavailable = 20

// Text formats the chains as trees.
func (c *Chains) Text() string {
	var b strings.Builder
	switch {
	case len(c.Chains) > 0:
	case len(c.Unavailable) > 0:
		b.WriteString("no waiting request was found, but whatever needs the following may wait or fail\n")
	case c.Question == "":
		b.WriteString("nothing waits: not in a rank or OSD that was asked, nor in a mount of this machine\n")
	default:
		printable.Writef(&b, "nothing waits for or because of %s\n", c.Question)
	}
	for _, l := range c.Chains {
		l.write(&b, "", "")
	}
	if len(c.Unavailable) > 0 {
		b.WriteString("\nunavailable:\n")
	}
	for i, l := range c.Unavailable {
		if i < maxUnavailable {
			l.write(&b, "", "")
		} else {
			printable.Writef(&b, "%s: %s\n", l.At, l.What)
		}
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
