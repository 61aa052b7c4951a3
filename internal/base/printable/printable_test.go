package printable

import "testing"

func TestEscape(t *testing.T) {
	for in, want := range map[string]string{
		"a\nb\tc\r":         `a\nb\tc\r`,
		"\x1b[2J\x7f\u009b": `\x1b[2J\x7f\u009b`,
		"\u2028\u202e\xff":  `\u2028\u202e\xff`,
		`naïve "日本語" a\n`:   `naïve "日本語" a\n`,
	} {
		if got := Escape(in); got != want {
			t.Errorf("Escape(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestMessageKeepsItsOwnLines(t *testing.T) {
	if got := Message("no a\nb\n\ttry \x1b", []string{"", "a\nb"}); got != "no a\\nb\n\ttry \\x1b" {
		t.Errorf("got %q", got)
	}
}
