package printable_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

func TestAShellReadsAWordAsTheName(t *testing.T) {
	names := []string{"", "two words", "a;echo b", "$(echo a)", "`echo a`", "it's", `a\`, `'\`, "a\n1", "M\xfcller", "*", "~", "#a", "{a,b}", "\u202e"}
	words := printable.Words(names)
	if printable.Escape(words) != words || strings.Contains(words, "`") {
		t.Errorf("%q cannot stand in a message", words)
	}
	got, err := exec.CommandContext(t.Context(), "bash", "-c", `printf '%s\0' `+words).Output()
	if want := strings.Join(names, "\x00") + "\x00"; err != nil || string(got) != want {
		t.Errorf("bash reads %s as %q: %v", words, got, err)
	}
}

func TestAnOrdinaryNameGetsNoQuotes(t *testing.T) {
	for _, name := range []string{"data", "osd.1", "/srv/Müller-2", "/dev/sda=/dev/nvme0n1", "host:6789"} {
		if got := printable.Word(name); got != name {
			t.Errorf("%s became %s", name, got)
		}
	}
}
