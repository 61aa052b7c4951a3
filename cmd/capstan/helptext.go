package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const confHelp = "config `file` (default $CAPSTAN_CONF, " + conf.SystemFile + ")"

// exampleArgs holds the arguments of each verb's example. A verb that only groups others shows
// their examples.
var exampleArgs = map[string]string{
	"demo":             "/mnt/a",
	"dev up":           "--dir /var/tmp/capstan --mons 3 --standbys 1",
	"dev down":         "--dir /var/tmp/capstan",
	"dev kill":         "--dir /var/tmp/capstan osd.1",
	"dev status":       "--dir /var/tmp/capstan",
	"dev score":        "--only stale-read -- ./suite.sh",
	"init":             "--advertise 10.0.0.1",
	"join":             "$TOKEN --client",
	"server":           "--osd /srv/disk1 --osd /dev/sdb",
	"server ls":        "",
	"server rm":        "node2",
	"mount":            "-o allow_other /mnt/a",
	"umount":           "/mnt/a",
	"sync":             "/mnt/a",
	"watch":            "/mnt/a/inbox",
	"audit on":         "/mnt/a/projects",
	"audit off":        "/mnt/a/projects",
	"audit ls":         "",
	"audit show":       "/mnt/a/projects/results.csv --since 7d",
	"lost":             "/mnt/a",
	"mirror promote":   "/mnt/standby/home",
	"mount-helper":     "",
	"csi":              "--endpoint unix:///run/capstan-csi.sock --node-id node1",
	"mon":              "--name a --data /var/lib/capstan/mon.a",
	"mon add":          "node4",
	"mon finalize":     "",
	"mon ls":           "",
	"mon rm":           "node2",
	"mon backup":       "/var/backups/capstan.mon",
	"mon restore":      "/var/backups/capstan.mon --data /var/lib/capstan/mon.a",
	"mds":              "--name a --data /var/lib/capstan/mds.a",
	"report-exit":      "/var/lib/capstan/mds.a",
	"osd":              "--id 0 --data /var/lib/capstan/osd.0 --osd-size 4TiB",
	"osd add":          "--dir /var/tmp/capstan",
	"osd crush class":  "3 ssd",
	"osd crush move":   "3 rack=r1 host=node2",
	"osd crush weight": "3 4",
	"df":               "",
	"osd df":           "",
	"osd down":         "3",
	"osd drain":        "3",
	"osd dump":         "--json",
	"osd fsck":         "/var/lib/capstan/osd.3",
	"osd in":           "3",
	"osd out":          "3",
	"osd perf":         "",
	"osd readmit":      "3 --yes",
	"osd reweight":     "3 0.8",
	"osd rm":           "3",
	"osd tree":         "",
	"osd wipe":         "/dev/sdb --yes",
	"damage accept":    "/scratch/run7/core.1832",
	"damage ls":        "--json",
	"damage repair":    "",
	"pg copies":        "2.7",
	"pg deep-scrub":    "all",
	"pg give-up":       "all --yes",
	"pg ls":            "",
	"pg query":         "2.7",
	"pg repair":        "2.7",
	"pg revive":        "2.7 osd.3 --yes",
	"pg scrub":         "2.7",
	"pool create":      "fast size=3 pg_num=64 class=ssd",
	"pool estimate":    "data",
	"pool ls":          "",
	"pool rm":          "fast --yes",
	"pool set":         "data pg_num 64",
	"volume adopt":     "imagenet /datasets/imagenet --ro",
	"volume create":    "web --size 10GiB",
	"volume info":      "web",
	"volume key":       "web --out web.conf",
	"volume ls":        "",
	"volume pvs":       "--storage-class capstan",
	"volume resize":    "web --size 20GiB",
	"volume rm":        "web",
	"auth ca":          "",
	"auth renew":       "--conf web.conf",
	"auth replace-ca":  "--wait 10m",
	"auth create":      "web --path /www --ro --out web.conf",
	"auth enable":      "",
	"auth ls":          "",
	"auth require":     "",
	"auth revoke":      "web",
	"auth token":       "--client --ttl 1h",
	"fs rm-data-pool":  "fast",
	"fs add-data-pool": "fast",
	"copy":             "/old/projects /mnt/a/projects --verify",
	"mirror":           "/mnt/a/home /mnt/backup/home --every 5m",
	"quota on":         "/mnt/a/scratch --grace 3d",
	"quota off":        "/mnt/a/scratch",
	"quota set":        "/mnt/a/scratch --user 1001 --bytes 10TiB --files 2M",
	"quota rm":         "/mnt/a/scratch --user 1001",
	"quota report":     "/mnt/a/scratch",
	"quota export":     "/mnt/a/scratch",
	"quota import":     "/mnt/a/scratch limits.csv",
	"snap create":      "monday /mnt/a/db/data /mnt/a/db/log",
	"snap ls":          "/mnt/a/home",
	"snap versions":    "thesis/chapter1.tex",
	"undelete":         "thesis --at 2d --dry-run",
	"du":               "/mnt/a/home --depth 2",
	"find":             "/mnt/a/scratch --min-size 10G --changed-within 7d",
	"snap du":          "/mnt/a/home",
	"snap diff":        "home/.snap/monday home/.snap/tuesday",
	"snap restore":     "home/.snap/monday",
	"snap clone":       "db/.snap/monday db-test",
	"snap schedule":    "/mnt/a/home --every 1h --keep-hourly 24 --keep-daily 7",
	"snap protect":     "home/.snap/monday",
	"snap rmtree":      "/mnt/a/home/alice --yes",
	"snap schedules":   "",
	"warmup":           "/mnt/a/dataset --jobs 16",
	"purge":            "/mnt/a/scratch --unused 30d --apply",
	"migrate":          "/mnt/a/projects --pool disks --unused 30d",
	"bench":            "/mnt/a --jobs 8 --time 30s",
	"fs dump":          "--json",
	"fs repaired":      "0",
	"fs set":           "ranks 2",
	"fs status":        "",
	"fs subtrees":      "",
	"blocklist add":    "client.13361026/cbdf825223f1637f",
	"blocklist ls":     "",
	"status":           "",
	"health":           "--json",
	"events":           "--since 22:00 --until 06:00",
	"top":              "/scratch --by user,dir --depth 1",
	"dashboard":        "--token-file ~/.capstan-token",
	"sessions":         "--rank 1",
	"caps":             "/mnt/a/file",
	"locks":            "/mnt/a/file",
	"why":              "26606",
	"balance history":  "",
	"balance off":      "",
	"balance on":       "",
	"balance plan":     "",
	"balance status":   "",
	"trace":            "--ino /mnt/a/file --for 30s",
	"daemon":           "mds.a slow",
	"metrics":          "osd.0",
	"versions":         "",
	"rate set":         "volume web --bytes 100MiB --ops 2000",
	"rate ls":          "",
	"rate rm":          "volume web",
	"config":           "",
	"config set":       "recovery_rate 50MiB",
	"config unset":     "recovery_rate",
	"config ls":        "",
	"config show":      "osd.0",
	"version":          "",
	"fsck":             "--repair",
	"lockcert":         "--html report.html /mnt/a node2:/mnt/a",

	"s3 bucket add": "proj /scratch/proj",
	"s3 bucket ls":  "",
	"s3 bucket rm":  "proj",
	"s3 key create": "--user alice",
	"s3 key ls":     "",
	"s3 key rm":     "CAPSQ3ZJ7W2M5KXH4TNA",
	"s3 serve":      "--listen :9000 --tls-cert s3.crt --tls-key s3.key",

	"encryption new-secret": "",
	"encryption status":     "",
	"encryption rotate":     "",
	"encryption convert":    "",
	"encryption unlock":     "/var/lib/capstan",
	"encryption destroy":    "/var/lib/capstan/osd.3 --yes",

	"server ok-to-stop":  "node2 --wait 10m",
	"server hold":        "node2 --for 4h",
	"server release":     "node2",
	"server stop-mds":    "node2",
	"server start-mds":   "node2",
	"server retire":      "node2",
	"server set-address": "10.0.1.2",
}

// commonFlags lead the help of any verb that has them, in this order.
var commonFlags = []string{"id", "name", "data", "listen", "dir", "conf", "options", "repair", "only",
	"osds", "osd-size", "osd-device", "osd-host", "mons", "ranks", "standbys"}

func init() { cobra.AddTemplateFunc("flagHelp", flagHelp) }

// setUpHelp adds the examples and the flag layout to the command tree.
func setUpHelp(root *cobra.Command) {
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), ".LocalFlags.FlagUsages", "flagHelp .LocalFlags", 1))
	for _, c := range root.Commands() {
		addExamples(c)
	}
}

func addExamples(cmd *cobra.Command) {
	var lines []string
	for _, c := range cmd.Commands() {
		addExamples(c)
		lines = append(lines, c.Example)
	}
	if args, ok := exampleArgs[strings.TrimPrefix(cmd.CommandPath(), "capstan ")]; ok {
		lines = []string{"  " + strings.TrimSpace(cmd.CommandPath()+" "+args)}
	}
	cmd.Example = strings.Join(lines, "\n")
}

// flagHelp lists the common flags, then the verb's other flags, then overrides of settings.
func flagHelp(all *pflag.FlagSet) string {
	var own, settings pflag.FlagSet // the zero value keeps the order of insertion
	for _, name := range commonFlags {
		if f := all.Lookup(name); f != nil {
			own.AddFlag(f)
		}
	}
	all.VisitAll(func(f *pflag.Flag) {
		switch {
		case slices.Contains(commonFlags, f.Name):
		case isSetting(f):
			settings.AddFlag(f)
		default:
			own.AddFlag(f)
		}
	})
	if !settings.HasFlags() {
		return own.FlagUsages()
	}
	return own.FlagUsages() + "\nSettings (see capstan config --docs):\n" + settings.FlagUsages()
}

func isSetting(f *pflag.Flag) bool {
	_, err := conf.Lookup(strings.ReplaceAll(f.Name, "-", "_"))
	return err == nil
}
