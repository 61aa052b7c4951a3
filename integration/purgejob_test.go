package integration

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

func (s slipShell) shows(script string, want ...string) {
	s.t.Helper()
	out := s.must(script)
	for _, part := range want {
		if unwanted, negated := strings.CutPrefix(part, "!"); strings.Contains(out, unwanted) == negated {
			s.t.Errorf("%s: want %q in:\n%s", script, part, out)
		}
	}
}

func TestAJobIsPreviewedAndLeavesEvidence(t *testing.T) {
	s := newSlipShell(t, harness.Up(t))
	const (
		purge = "capstan purge --job $T/capstan-purge.night "
		asAnn = "cd $M/scratch/ann; CAPSTAN_CONF= setpriv --reuid 2001 --regid 2001 --clear-groups "
		fill  = `cd $M; mkdir -p scratch/ann/envs other; touch scratch/ann/{old,envs/python,$'a\nb'} other/f
			chown -R 2001 scratch/ann; chmod 711 scratch; capstan sync .`
	)
	s.must(fill + `
		printf '%s\n' DIR=/scratch UNUSED=1ms 'export CAPSTAN_OPTS="--exclude /scratch/*/envs --apply -q"' >$T/capstan-purge.night`)
	s.shows(purge+"; test -e $M/scratch/ann/old; ! test -e $M/.purges", "/scratch/ann/old", "would delete 2 of", "!python")

	s.must(`mkdir -m 700 $M/.purges; touch $M/.purges/{gone.2020-01-01T000000.000Z.gz,notes}`)
	s.shows(purge+"--apply --quiet", "listed in /.purges/night.", "deleted 2 of")
	s.shows("ls $M/.purges; zcat $M/.purges/night.*.gz", "notes", "!gone.", " 2001 ", "/scratch/ann/old\n", `/scratch/ann/a\nb`, "!python")

	s.must(fill)
	s.shows(asAnn+"capstan find --expiring", `the purge "night"`, "./old\n", "!python")
	s.shows("getfattr -m - $M/scratch; echo listed", "listed", "!purge") // rsync -X could not copy it everywhere
	s.shows("cd $M; capstan find --expiring=7d", "./scratch/ann/old\n", "!python", "!other/f")
	s.must("sed -i s/1ms/30d/ $T/capstan-purge.night; " + purge + "--apply")
	s.shows(asAnn+"capstan find --expiring", "unused for 30d", "!./old")
	s.shows(asAnn+"capstan find --expiring=31d", "./old\n")

	s.must("capstan purge $M/scratch --unused 30d --apply --record night --exclude /scratch/ann/envs")
	s.shows(asAnn+"capstan find --expiring=31d", "./old\n", "!python")

	s.must("sed -i s,DIR=/scratch,DIR=/other, $T/capstan-purge.night; " + purge + "--apply")
	s.shows("! capstan find --expiring $M/scratch", "no nightly purge")
	s.shows("capstan find --expiring $M/other; capstan purge --forget night; ! capstan find --expiring $M/other", "no nightly purge")
}

func TestHealthReportsAMistakeInTheFileOfAJob(t *testing.T) {
	s := newSlipShell(t, harness.Up(t))
	s.must("mkdir $M/s; touch $M/s/f; capstan sync $M")
	for line, want := range map[string]string{
		"CAPSTAN_OPTS=--empty-dir":              "unknown flag: --empty-dir",
		"CAPSTAN_OPTS=--empty-dirs # since May": `the word "#"`,
		"CAPSTAN_OPT=--exclude f":               "CAPSTAN_OPT is no setting",
		"CAPSTAN_OPTS=--exclude /s/removed":     "matches nothing",
		"EVERY=weekly":                          `"weekly" is no duration`,
		"EVERY=7":                               "at least 1m",
	} {
		s.shows(`printf '%s\n' DIR=/s UNUSED=1ms '`+line+`' CAPSTAN_CONF=$CAPSTAN_CONF >$T/capstan-purge.night
			if env -u CAPSTAN_CONF capstan purge --job $T/capstan-purge.night --apply 2>/dev/null; then exit 1; fi
			test -e $M/s/f; ! capstan health`, "PURGE_FAILING", want, "journalctl -u capstan-purge@night")
	}
}

func TestAHangupLeavesTheListOfAPurgeComplete(t *testing.T) {
	s := newSlipShell(t, harness.Up(t))
	// The purge waits when it has filled the pipe, so the hangup meets it half way.
	s.must(`mkdir $M/s; cd $M/s; touch $(seq -f '%0200.0f' 2000); capstan sync .; mkfifo $T/pipe
		env --default-signal=HUP capstan purge --direct /s --unused 1ms --apply --record night >$T/pipe &
		{ read -r; kill -HUP $!; cat >/dev/null; } <$T/pipe
		if wait $!; then exit 1; fi
		test $(($(ls | wc -l) + $(zcat $M/.purges/night.*.gz | wc -l))) = 2000`)
}

func TestTheFileOfAJobOverridesThePeriodOfItsUnit(t *testing.T) {
	s := newSlipShell(t, harness.Up(t))
	s.shows(`mkdir $M/s; capstan sync $M; printf '%s\n' DIR=/s UNUSED=1d EVERY=7d >$T/job; EVERY=1d capstan purge --job $T/job --apply`,
		"deleted 0 of")
}
