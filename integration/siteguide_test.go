package integration

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

// TestSiteGuide types "Set up a site" on three servers and two clients, and then uses the site.
func TestSiteGuide(t *testing.T) {
	s := newGuideSite(t, 1)
	server, admin, login := s.host("node1"), s.host("admin1"), s.host("login1")
	admin.Must("capstan join " + s.token + serverDir + " --client")

	// Each host's directory stands for its root, except in the paths of the file system.
	onHost := regexp.MustCompile(` /(mnt|etc)\b`)
	page := guidePage(t, "hpc.md")
	for _, step := range page.HostSession() {
		if step.Host == "login1" {
			mountAsFstabSays(t, login, server)
			continue
		}
		step.Command = strings.ReplaceAll(step.Command, "--job ", "--job /etc/default/capstan-purge.")
		step.Command = strings.ReplaceAll(onHost.ReplaceAllString(step.Command, " ./$1"), " /", "\t/")
		s.play(page, step)
	}

	const alice = "setpriv --reuid 2001 --regid 2001 --clear-groups "
	login.Must("chmod 755 . .. && " + alice + "sh -ec 'mkdir -p scratch/alice/job/out; touch scratch/alice/job/out/f home/alice/f; rm home/alice/f'")
	login.Must("! mkdir scratch/intruder && capstan sync scratch")
	awaitOutput(t, server, "capstan audit show --direct /home/alice/f", `2001 .* delete +/home/alice/f`)
	awaitOutput(t, server, "capstan quota report --direct /scratch", `(?m)^2001 .* 4 `)
	awaitOutput(t, server, "capstan snap schedules", `1h .*/home`)

	server.Must("sed -i s/UNUSED=.*/UNUSED=30/ etc/default/capstan-purge.scratch && ! systemctl start capstan-purge@scratch")
	awaitOutput(t, s.host("node2"), "! capstan health", `PURGE_FAILING.*purge scratch: its last run has failed: --unused`)
	server.Must("echo UNUSED=1ms >>etc/default/capstan-purge.scratch && ! systemctl start capstan-purge@scratch")
	awaitOutput(t, s.host("node2"), "! capstan health", `PURGE_FAILING.*line 4: UNUSED would replace the value from line 2`)
	server.Must("sed -i /UNUSED=30/d etc/default/capstan-purge.scratch")
	awaitOutput(t, server, "systemctl start capstan-purge@scratch && capstan du --direct /scratch/alice --json", `"files": 0`)
	awaitOutput(t, server, "systemctl start capstan-purge@scratch && capstan find --direct /scratch | sort | xargs",
		`(?m)^/scratch /scratch/alice$`)
	server.Must("! capstan health | grep PURGE && capstan purge --forget scratch && ! capstan purge --forget scratch")
}

// mountAsFstabSays runs the mount helper as mount(8) would for the lines of the guide.
func mountAsFstabSays(t *testing.T, on, keysFrom *harness.Node) {
	text, err := os.ReadFile("../docs/guides/hpc.md")
	must(t, err)
	lines := regexp.MustCompile(`(?m)^/etc/capstan/(\S+) +/(\S+) +fuse.capstan +(\S+) +0 0$`).FindAllStringSubmatch(string(text), -1)
	if len(lines) != 2 {
		t.Fatalf("the guide has %d lines for fstab", len(lines))
	}
	on.Must("ln -s $(command -v capstan) mount.fuse.capstan")
	for _, line := range lines {
		key, dir, options := line[1], line[2], line[3]
		on.Must("cp " + keysFrom.Dir + "/" + key + " . && mkdir " + dir + " && ./mount.fuse.capstan $PWD/" + key + " $PWD/" + dir + " -o " + options)
	}
}
