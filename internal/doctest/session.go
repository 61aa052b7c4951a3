package doctest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Step is a command of a console block, with the output that the page shows for it.
type Step struct {
	Line    int
	Command string
	Output  []string
}

// Session returns the steps of the page's console blocks. A command starts with "$ " and continues
// after a trailing backslash, or to the end of a here-document that is delimited by EOF.
func (p Page) Session() []Step {
	var steps []Step
	for _, l := range p.Lines {
		if l.Block != "console" {
			continue
		}
		if command, ok := strings.CutPrefix(l.Text, "$ "); ok || steps == nil {
			steps = append(steps, Step{Line: l.Number, Command: command})
		} else if last := &steps[len(steps)-1]; last.continues() {
			last.Command += "\n" + l.Text
		} else {
			last.Output = append(last.Output, l.Text)
		}
	}
	return steps
}

func (s Step) continues() bool {
	return strings.HasSuffix(s.Command, `\`) ||
		strings.Contains(s.Command, "<<EOF") && !strings.HasSuffix(s.Command, "\nEOF")
}

// Check compares a run with the page. The command must succeed unless it is marked "# fails", and
// must print every line shown. Numbers, ids, units and spacing may differ; "..." matches any text.
func (s Step) Check(output string, failed bool) error {
	if want := strings.Contains(s.Command, "# fails"); failed != want {
		return fmt.Errorf("failed = %v, want %v", failed, want)
	}
	var printed []string
	for line := range strings.Lines(output) {
		printed = append(printed, normalize(line))
	}
	for _, shown := range s.Output {
		pattern := strings.ReplaceAll(regexp.QuoteMeta(normalize(shown)), `\.\.\.`, ".*")
		if !slices.ContainsFunc(printed, regexp.MustCompile("^"+pattern+"$").MatchString) {
			return fmt.Errorf("the output lacks the line %q", shown)
		}
	}
	return nil
}

// varying matches what differs between two runs.
var varying = regexp.MustCompile(strings.Join([]string{
	`[0-9a-f-]{36}`,  // a UUID
	`\bmds\.[a-z]\b`, // any standby may take a rank
	`[.=]{20}`,       // a time bar of lockcert
	`\b(0x)?[0-9a-f]*[0-9][0-9a-f]*(\.[0-9]+)?( ?([mµ]?s|([KMGT]i)?B)\b)?`, // a number with its unit
}, "|"))

func normalize(line string) string {
	return strings.Join(strings.Fields(varying.ReplaceAllString(line, "0")), " ")
}
