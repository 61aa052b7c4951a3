package integration

import (
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

// releasedCommandsSetup precedes each of the releasedCommands. It leaves the tree d with two snapshots.
const releasedCommandsSetup = `program=$1 mount=$3; export CAPSTAN_CONF=$2
	capstan() { "$program" "$@"; }
	has() { local out; out=$(cat); echo "$out"; [[ $out == *$1* ]]; }
	fails() { ! "$@" 2>&1; }
	mkdir -p d/sub; echo one >d/f; seq 9000 >d/sub/big; ln d/sub/big d/link; mkdir d/.snap/one
	echo two >d/f; mv d/sub d/moved; mkdir d/.snap/two
	set -x
`

// releasedCommands has the verbs that work on a mount, with the release that added each.
var releasedCommands = []struct{ since, name, script string }{
	{"0.1.0", "status", `capstan status | has "mounted at $mount"; capstan sessions | has "$mount"`},
	{"0.1.0", "daemon", `capstan daemon "$mount" status | has "$mount"; capstan metrics "$mount" | has capstan_mount_`},
	{"0.1.0", "caps", `exec 3<d/f; flock 3; capstan caps "$PWD/d/f" | has "$mount"; capstan locks "$PWD/d/f" | has flock`},
	{"0.1.0", "sync", `capstan sync "$mount"; capstan why "$PWD/d/f" | has "nothing waits"`},
	{"0.2.0", "lost", `capstan lost "$mount" | has "nothing was lost"`},
	{"0.2.0", "warmup", `capstan warmup --json d/moved | has 43893`},
	{"0.2.0", "purge", `capstan purge d/moved --unused 30d --apply | has "deleted 0 of 1 files"`},
	{"0.3.0", "copy", `capstan copy d/.snap/one c; diff -r d/.snap/one c; test c/link -ef c/sub/big`},
	{"0.3.0", "copy-real-snap", `mkdir -p ~/t/.snap; echo real >~/t/.snap/f; capstan copy ~/t c; has real <c/.snap/f`},
	{"0.3.0", "quota", `capstan quota set d --bytes 7GiB; capstan quota report d | has "7 GiB"`},
	{"0.3.0", "snap-ls", `capstan snap ls d | has 'one*two'; capstan snap du d | has 'one*two'`},
	{"0.3.0", "snap-diff", `capstan snap diff d/.snap/one d/.snap/two | has "sub -> moved"`},
	{"0.3.0", "snap-restore", `capstan snap restore d/.snap/one; diff -r d/.snap/one d`},
	{"0.3.0", "snap-restore-refused", `mkdir d/new d/new/.snap/s
		fails capstan snap restore d/.snap/one | has "it has snapshots"; has two <d/f`},
	{"0.3.0", "snap-clone", `capstan snap clone d/.snap/one c; diff -r d/.snap/one c`},
	{"0.3.0", "snap-schedule", `capstan snap schedule d --every 1h --keep-last 2
		capstan snap schedule d --json | has 3600; capstan snap schedule d --remove`},
	{"0.3.0", "mirror", `capstan mirror d m; diff -r d m; mv d/moved d/again; echo three >d/f; capstan mirror d m; diff -r d m`},
	{"0.4.0", "mirror-promote", `capstan mirror d m; capstan mirror promote m; fails capstan mirror d m | has promoted`},
	{"0.4.0", "snap-create", `mkdir e; capstan snap create both d e; test -d e/.snap/both; has two <d/.snap/both/f`},
	{"0.4.0", "snap-protect", `capstan snap protect d/.snap/one; getfattr --only-values -n ceph.snap.protected d/.snap/one | has 1`},
	{"0.4.0", "snap-rmtree", `capstan snap rmtree --yes d; test ! -e d`},
	{"0.4.0", "undelete", `capstan snap versions d/f | has .snap/one/f; rm d/f; capstan undelete d/f; has two <d/f`},
	{"0.4.0", "find", `capstan find d --name big | has d/moved/big; capstan du d | has d/moved`},
	{"0.5.0", "find-links", `capstan find d --links --name link | has d/link; capstan du -sh d/f d/moved | has 'd/moved*d/f'`},
	{"0.5.0", "audit", `capstan audit on d; rm d/f; sync d; capstan audit show d/f | has 'delete*/d/f'; capstan audit off d`},
	{"0.5.0", "watch", `exec 3< <(exec "$program" watch d); trap "kill $!" EXIT
		grep -m1 watching <&3; touch d/new; grep -m1 'created.*d/new' <&3`},
	{"0.6.0", "migrate", `capstan migrate d --pool cold; capstan find d --pool cold | has d/moved/big; seq 9000 | cmp - d/link`},
	{"0.6.0", "audit-ls", `capstan audit on d; capstan audit ls | has audit-ls/d; capstan audit off d`},
	{"0.6.0", "purge-empty-dirs", `mkdir d/moved/empty; capstan purge d/moved --unused 30d --empty-dirs --apply; test -d d/moved/empty`},
	{"0.6.0", "quota-soft", `capstan quota set d --bytes 7GiB --soft-bytes 5GiB; capstan quota report d | has "5 GiB"`},
}

// A cron job or a container keeps the program of a release after its host's mount has been upgraded.
func TestReleasedCommandsWorkOnThisMount(t *testing.T) {
	need(t, "getfattr")
	for _, version := range harness.Releases {
		t.Run(version, func(t *testing.T) {
			program := harness.BinaryOf(t, version)
			c := harness.Up(t, harness.OpenFor(version), harness.Args("--osds", "1"))
			mnt := c.Mount()
			if releasedSince(version, "0.6.0") {
				addPool(t, c, mnt, "cold", "size=1")
			}
			for _, command := range releasedCommands {
				if !releasedSince(version, command.since) {
					continue
				}
				t.Run(command.name, func(t *testing.T) {
					sh(t, mkdir(t, mnt+"/"+command.name), releasedCommandsSetup+command.script, program, c.Conf(), mnt)
				})
			}
			sh(t, "/", `CAPSTAN_CONF=$2 "$1" umount "$3"; ! mountpoint "$3"`, program, c.Conf(), mnt)
		})
	}
}
