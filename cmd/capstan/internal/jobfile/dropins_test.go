package jobfile

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestNoSlipInADropInDropsAnExclusion(t *testing.T) {
	const keep = `Environment="CAPSTAN_OPTS=--exclude envs"` + "\n"
	for _, c := range []struct{ name, dropIn, shown, file, refusal string }{
		{name: "plain", dropIn: keep, shown: keep},
		{name: "reset", dropIn: "Environment=CAPSTAN_OPTS=-q\nEnvironment=\n" + keep, shown: keep},
		{name: "export", file: `export CAPSTAN_OPTS="--exclude envs"`},
		{name: "unquoted in a file", file: "CAPSTAN_OPTS=--exclude envs"},
		{name: "lines of other programs", shown: keep, file: "what is this\nPROXY=a\nPROXY=b"},
		{name: "misspelt", shown: `Environment="CAPSTAN_OPT=--exclude envs"`, refusal: "call it CAPSTAN_OPTS"},
		{name: "misspelt in a file", file: `OPTS="--exclude envs"`, refusal: "call it CAPSTAN_OPTS"},
		{name: "repeated", dropIn: keep + "Environment=CAPSTAN_OPTS=--empty-dirs", refusal: "set it once"},
		{name: "repeated in a file", file: "CAPSTAN_OPTS=--exclude=envs\nCAPSTAN_OPTS=-q", refusal: "set it once"},
		{name: "skipped by systemd", dropIn: `Enviroment="CAPSTAN_OPTS=--exclude envs"`, refusal: "does not reach the job"},
		{name: "replaced by a file", dropIn: keep, shown: keep, file: "CAPSTAN_OPTS=-q", refusal: "does not reach the job"},
		{name: "a longer name", dropIn: `Environment="CAPSTAN_OPTS=--exclude env"`, shown: keep, refusal: "does not reach the job"},
		{name: "a longer name with that end", dropIn: `Environment="CAPSTAN_OPTS=--exclude nvs"`, shown: keep, refusal: "does not reach the job"},
		{name: "two settings", dropIn: "Environment=PROXY=a 'DIR=/other'", refusal: "sets DIR, which does not reach"},
		{name: "another cluster", dropIn: "Environment=CAPSTAN_CONF=/test.conf", refusal: "sets CAPSTAN_CONF, which does not reach"},
		{name: "one of two", dropIn: `Environment="CAPSTAN_OPTS=--exclude envs --exclude b"`, shown: keep, refusal: "does not reach the job"},
		{name: "a setting that is not loaded", dropIn: "Environment=DIR=/other", refusal: "sets DIR, which does not reach"},
		{name: "an invented name", shown: "Environment=EXCLUDE=/a", refusal: "call it CAPSTAN_OPTS"},
		{name: "appended", dropIn: `Environment="CAPSTAN_OPTS+=--exclude envs"`, refusal: "does not reach the job"},
		{name: "a misspelt key", dropIn: "Enviroment=DIR=/other", refusal: "sets DIR, which does not reach"},
		{name: "no key", dropIn: "DIR=/other", refusal: "sets DIR, which does not reach"},
		{name: "no equals sign", dropIn: "Environment=DIR /other", refusal: "write DIR="},
		{name: "other options", dropIn: `Environment="CAPSTAN_OPTS=--conf /test.conf"`, shown: keep, refusal: "does not reach"},
		{name: "a variable", shown: `Environment="CAPSTAN_OPTS=--exclude ${KEEP}"`, refusal: "is not expanded"},
		{name: "a list of the same name", dropIn: `Environment="CAPSTAN_OPTS=--exclude-from /a/keep"`,
			file: `CAPSTAN_OPTS="--exclude-from /b/keep"`, refusal: "does not reach the job"},
		{name: "the same first word", dropIn: `Environment="CAPSTAN_OPTS=--exclude 'My Envs'"`,
			file: `CAPSTAN_OPTS="--exclude 'My Data'"`, refusal: "does not reach the job"},
		{name: "a description", dropIn: "Description=Purge of DIR=/other", shown: keep},
		{name: "another command", dropIn: "ExecStartPost=env CAPSTAN_CONF=/test.conf capstan find --exclude b", shown: keep},
		{name: "unquoted", dropIn: "Environment=CAPSTAN_OPTS=-q \\\n --exclude=envs", refusal: "one pair of quotes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for name, text := range map[string]string{"job": "DIR=/scratch", "site.conf": c.dropIn, "more": c.file} {
				if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			unit, err := parseUnit("DropInPaths=site.conf\nEnvironmentFiles=job (ignore_errors=yes)\n" +
				"EnvironmentFiles=more (ignore_errors=no)\n" + c.shown)
			if err != nil {
				t.Fatal(err)
			}
			spec := Spec{Args: []string{"DIR"}}
			unit.slip = spec.readDropIns(&unit, "job")
			spec.Unit = unit
			job, err := spec.Read("job", func(string) string { return "" })
			if c.refusal == "" && (err != nil || !slices.Equal(job.Options, []string{"--exclude", "envs"})) {
				t.Errorf("the options are %q, with the error %v", job.Options, err)
			}
			if c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)) {
				t.Errorf("got the error %v, want %q", err, c.refusal)
			}
		})
	}
}

func TestRunByHandIsComparedWithTheCommandOfTheJob(t *testing.T) {
	unit, err := parseUnit(`Environment="KEEP=--exclude envs" CAPSTAN_OPTS=--empty-dirs
ExecStart={ argv[]=capstan purge --direct /other --exclude b ; }
ExecStart={ argv[]=capstan purge --job a $KEEP $CAPSTAN_OPTS ; }
`)
	if err != nil {
		t.Fatal(err)
	}
	if got := unit.StartFlags(); !slices.Equal(got, []string{"job", "exclude"}) {
		t.Errorf("the job's command has the flags %q", got)
	}
	if !unit.ExcludesMoreThan([]string{"--exclude", "other"}) || unit.ExcludesMoreThan([]string{"--exclude", "envs"}) {
		t.Error("the exclusions of the job's command are not just envs")
	}
	Spec{}.addCommandVariables(&unit, `KEEP="--exclude other"`)
	if unit.ExcludesMoreThan([]string{"--exclude", "other"}) {
		t.Error("the job's file has not replaced the variable of the drop-in")
	}
}

func TestJobFileReplacesHarmlessOptionsForAllJobs(t *testing.T) {
	for options, isRefused := range map[string]bool{"--empty-dirs": false, "--exclude=b": true, "--conf=/test.conf": true} {
		t.Chdir(t.TempDir())
		if err := os.WriteFile("job", []byte("CAPSTAN_OPTS=--exclude=envs"), 0o600); err != nil {
			t.Fatal(err)
		}
		line := "Environment=CAPSTAN_OPTS=" + options
		unit, err := parseUnit(line)
		if err != nil {
			t.Fatal(err)
		}
		unit.intents = []intent{intentOf("site.conf", true, line)}
		if _, err := (Spec{Unit: unit}).Read("job", func(string) string { return "" }); (err != nil) != isRefused {
			t.Errorf("in place of %s: the error is %v", options, err)
		}
	}
}
