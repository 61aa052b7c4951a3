package jobfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestEveryLineMustHaveAnEffect(t *testing.T) {
	rules := Rules{Settings: []string{"DIR", "OPTS"}, IsOfCapstan: func(name string) bool { return name == "CAPSTAN_CONF" }}
	for text, want := range map[string]string{
		"# comment\r\n\n ; another\nDIR = /it's\nCAPSTAN_CONF=/c\nGOMEMLIMIT=1GiB": "<nil>",
		"OPTS=\"--exclude a\n--exclude \\\"b\"\nDIR=/s\nDIR=/s":                    "<nil>",
		"OPTS=--exclude a \\\n --exclude b\n":                                      "<nil>",
		"DIR=/s\nexport OPTS=--exclude a":                                          "line 2: systemd would skip",
		"OPTS=--empty-dirs\n--exclude a":                                           "line 2: systemd would skip",
		"\ufeffOPTS=--exclude a":                                                   "line 1: systemd would skip",
		"OPT=--exclude a":                                                          "OPT is no setting of this job, which has DIR, OPTS",
		"OPTS=--exclude a\nDIR=/s\nOPTS=--empty-dirs":                              "line 3: OPTS would replace the value from line 1",
		"DIR='/s\nOPTS=--exclude a":                                                "line 1: the quote in DIR is never closed",
		"# old \\\nOPTS=--exclude a":                                               "line 1: systemd may take the next line",
	} {
		if got := fmt.Sprint(rules.check(text)); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}
