package doctest

import (
	"reflect"
	"regexp"
	"strings"
	"testing"
)

func TestSessionReadsOnlyConsoleBlocks(t *testing.T) {
	page := parse("x.md", "```sh\n$ no\n```\n```console\n$ a \\\n  b\nout\n$ cat <<EOF\nx\nEOF\nx\n```\nprose")
	want := []Step{{5, "a \\\n  b", []string{"out"}}, {8, "cat <<EOF\nx\nEOF", []string{"x"}}}
	if got := page.Session(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestCommentsStageASession(t *testing.T) {
	page := parse("x.md", "<!-- $ a -->\n<!-- a remark -->\n<!-- node2# b -->\n```console\n$ c\n```")
	if got, want := page.Session(), []Step{{1, "a", nil}, {5, "c", nil}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got, want := page.HostSession(), []HostStep{{"node2", Step{3, "b", nil}}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestCheckIgnoresNumbersButNotWords(t *testing.T) {
	for _, c := range []struct {
		command, shown, printed string
		failed, ok              bool
	}{
		{"x", "osd.1 up for 900 ms", "first\nosd.2   up for 1.2 s\n", false, true},
		{"x", "osd.1 up", "osd.1 down", false, false},
		{"x", "osd.1 up", "osd.1 up, out", false, false},
		{"x", "osd.1 up...", "osd.1 up, out", false, true},
		{"x", "a", "a", true, false},
		{"x # fails", "a", "a", true, true},
		{"x # fails", "a", "a", false, false},
	} {
		err := Step{Command: c.command, Output: []string{c.shown}}.Check(c.printed, c.failed)
		if (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// A hidden step that is wrapped would pass for a remark, and its session would wait for its effect.
func TestHiddenStepsHaveOneLine(t *testing.T) {
	start := regexp.MustCompile(`<!-- (\$|\w+#) `)
	for _, page := range manual(t) {
		for _, l := range page.Lines {
			if l.Block == "" && start.MatchString(l.Text) && !strings.Contains(l.Text, "-->") {
				t.Errorf("%s:%d: a hidden step must stand on one line", page.Path, l.Number)
			}
		}
	}
}
