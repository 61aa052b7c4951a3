package jobfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var purge = Spec{Verb: "purge", Args: []string{"DIR"},
	Flags: []Flag{{Setting: "UNUSED", Name: "unused", Optional: true}}}

func interpret(text string, environment map[string]string) string {
	job, problems := purge.interpret(text, func(name string) string { return environment[name] })
	if len(problems) > 0 {
		return problems[0].Error()
	}
	return fmt.Sprintf("%q %q %q", job.Args, job.Flags, job.Options)
}

func TestAFileReadsAsInSystemd(t *testing.T) {
	for text, want := range map[string]string{
		"# comment\r\n\n ; another\nDIR = /it's \nCAPSTAN_CONF=/c\nGOMEMLIMIT=1GiB": `["/it's"] [] []`,
		"#CAPSTAN_OPTS=-a \\\n# -b\nDIR=/s":                                         `["/s"] [] []`,
		"DIR=/lake/DIR=a/SUBDIR=b/DAYS_UNUSED=3":                                    `["/lake/DIR=a/SUBDIR=b/DAYS_UNUSED=3"] [] []`,
		"DIR=/s\nCAPSTAN_OPTS=-a /s/UNUSED=1\nUNUSED=9d":                            `["/s"] ["--unused=9d"] ["-a" "/s/UNUSED=1"]`,
		"DIR=/s\nDIR=/s\nUNUSED='30d'":                                              `["/s"] ["--unused=30d"] []`,
		"\ufeffDIR=/s\nexport CAPSTAN_OPTS=\"-a b\"":                                `["/s"] [] ["-a" "b"]`,
		"DIR=/s\nCAPSTAN_OPTS=-a \\\n -b\n":                                         `["/s"] [] ["-a" "-b"]`,
		"CAPSTAN_OPTS=\"-a 'x y'\n-b \\\"z\\\" \\*\"\nDIR=/s":                       `["/s"] [] ["-a" "x y" "-b" "z" "*"]`,
		"DIR=/s\nCAPSTAN_OPTS=-a \"x y\" '' $RECYCLE.BIN":                           `["/s"] [] ["-a" "x y" "" "$RECYCLE.BIN"]`,
	} {
		if got := interpret(text, nil); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestEveryLineMustHaveItsEffect(t *testing.T) {
	for text, want := range map[string]string{
		"DIR=/s\nUNUSED=":                               "line 2: UNUSED is empty",
		"DIR=/s\nGOMEMLIMIT=2G":                         `"2G" is not a size`,
		"DIR=/s\nCAPSTAN_LOG_LEVEL=quiet":               "$CAPSTAN_LOG_LEVEL: ",
		"UNUSED=30d":                                    "DIR is not set",
		"CAPSTAN_OPTS=--empty-dirs\n--exclude a":        `line 2: "--exclude a" is no setting`,
		"CAPSTAN_OPT=--exclude a":                       "CAPSTAN_OPT is no setting of this file, which has DIR, UNUSED, CAPSTAN_OPTS",
		"CAPSTAN_OPTS='-a\n-b'\n\nCAPSTAN_OPTS=-c":      "line 4: CAPSTAN_OPTS would replace the value from line 1",
		"DIR='/s\nCAPSTAN_OPTS=--exclude a":             "line 1: a quote is never closed",
		"export TZ=UTC CAPSTAN_OPTS=-a":                 "line 1: the value of TZ contains CAPSTAN_OPTS=",
		"LANG=C.UTF-8CAPSTAN_CONF=/etc/b.conf":          "the value of LANG contains CAPSTAN_CONF=",
		"DIR=/s/UNUSED=9d":                              "the value of DIR contains UNUSED=",
		"DIR=/s UNUSED=9d\nUNUSED=1d":                   "the value of DIR contains UNUSED=",
		"CAPSTAN_OPTS=--exclude aUNUSED=9d":             "the value of CAPSTAN_OPTS contains UNUSED=",
		"TMPDIR=\"/tmp\nCAPSTAN_OPTS=\"-a\"":            "the value of TMPDIR contains CAPSTAN_OPTS=",
		"TZ=UTC \\\n\t--exclude a":                      "the value of TZ contains a flag",
		"DIR=/s\nCAPSTAN_OPTS=-x ann's --exclude bob's": "quotes make --exclude a part",
		"TZ=UTC --exclude a":                            "the value of TZ contains a flag",
		"DIR=/s\nCAPSTAN_OPTS=--exclude it's":           "CAPSTAN_OPTS: a quote is never closed",
		"# old \\\nCAPSTAN_OPTS=--exclude a":            "line 1: systemd may take the next line",
		"CAPSTAN_OPTS=\"--exclude a\" #mine":            "line 1: systemd would join",
		"CAPSTAN_OPTS=\"--exclude a\" --empty-dirs":     "line 1: systemd would join",
		"CAPSTAN_OPTS=\"--exclude a\" \\\n\"-b\"":       "line 1: systemd would join",
		"CAPSTAN_OPTS=--exclude /s/$keep-*":             "line 1: $keep is not expanded",
		"CAPSTAN_OPTS=--exclude ${A:-b}*":               "line 1: ${A:-b} is not expanded",
		"CAPSTAN_OPTS=--exclude `hostname`":             "line 1: `hostname` is not expanded",
		"CAPSTAN_OPTS=--exclude $KEEP":                  "line 1: $KEEP is not expanded",
		"CAPSTAN_OPTS=--exclude $(cat list)":            "line 1: $(cat list) is not expanded",
		"DIR=/s\nCAPSTAN_OPTS=\"--exclude ${DIR}/env\"": "line 2: $DIR is not expanded",
	} {
		if got := interpret(text, nil); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestTheEnvironmentAddsButNeverReplaces(t *testing.T) {
	dropIn := map[string]string{"DIR": "/s", "CAPSTAN_OPTS": "--exclude a"}
	for text, want := range map[string]string{
		"DIR=/s\nUNUSED=1d":                `["/s"] ["--unused=1d"] ["--exclude" "a"]`,
		"export CAPSTAN_OPTS=--empty-dirs": `line 1: CAPSTAN_OPTS is "--exclude a" in the environment`,
		"DIR=/t\nDIR=/s":                   "line 2: DIR would replace the value from line 1",
	} {
		if got := interpret(text, dropIn); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func TestIgnoredLinesOfAServerAreListed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "capstan")
	if err := os.WriteFile(path, []byte("export CAPSTAN_OPTS=-a\nCAPSTAN_OPT=-b\nCAPSTAN_LOG_LEVEL=debug\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	lines, err := Ignored(path)
	if got := errors.Join(lines...); err != nil || len(lines) != 2 || !strings.Contains(got.Error(), "line 1: systemd skips") {
		t.Errorf("%v, %v", got, err)
	}
}
