package jobfile

import (
	"slices"
	"testing"
)

func TestTheUnitCompletesTheFile(t *testing.T) {
	unit, err := parseUnit(`Environment=EVERY=1d "CAPSTAN_OPTS=--exclude-from keep"
WorkingDirectory=/etc/site
ExecStopPost={ path=/bin/echo ; argv[]=/bin/echo mail to ${MAILTO} ${S3_URL} ; ignore_errors=no }
`)
	if err != nil {
		t.Fatal(err)
	}
	spec := Spec{Args: []string{"DIR"}, Flags: []Flag{{Setting: "EVERY", Name: "every", Default: "1d"}}, Unit: unit}
	unset := func(string) string { return "" }
	job, problems := spec.interpret("DIR=/scratch\nEVERY=7d\nMAILTO=ops\nS3_URL=x\n", unset)
	if len(problems) > 0 || !slices.Equal(job.Options, []string{"--exclude-from", "/etc/site/keep"}) {
		t.Errorf("the options are %q, with the problems %v", job.Options, problems)
	}
	for _, line := range []string{"CAPSTAN_OPTS=--empty-dirs", "MAIL=ops"} {
		if _, problems := spec.interpret("DIR=/scratch\n"+line, unset); len(problems) == 0 {
			t.Errorf("%s is accepted", line)
		}
	}
}

func TestOnlyPathsOfThisHostCountFromTheWorkingDirectory(t *testing.T) {
	unit, err := parseUnit("WorkingDirectory=/home\nEnvironment=CAPSTAN_CONF=/etc/second.conf\n")
	if err != nil {
		t.Fatal(err)
	}
	for local, want := range map[bool]string{false: "scratch", true: "/home/scratch"} {
		job, problems := Spec{Args: []string{"DIR"}, Local: local, Unit: unit}.interpret("DIR=scratch", func(string) string { return "" })
		if len(problems) > 0 || job.Args[0] != want || job.Variables["CAPSTAN_CONF"] != "/etc/second.conf" {
			t.Errorf("local %t: %+v, with the problems %v", local, job, problems)
		}
	}
}
