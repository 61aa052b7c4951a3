package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/doctest"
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

	typeOnTheNode(t, admin, login)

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

// typeOnTheNode types the users' guide as alice, and the node's part of troubleshooting.md as root. The node has
// nothing but the keys of its mounts.
func typeOnTheNode(t *testing.T, admin, login *harness.Node) {
	admin.Must(`cd mnt/home && mkdir alice/thesis alice/runs && echo draft | tee alice/thesis/intro.tex >alice/thesis/results.tex &&
		truncate -s 6G alice/runs/core && chown -R 2001:2001 alice && mkdir .snap/monday &&
		capstan quota set . --default-user --bytes 10GiB --soft-bytes 0 --files 0 && capstan sync .`)
	asAlice := fmt.Sprintf("cd home && setpriv --reuid 2001 --regid 2001 --clear-groups env -C alice PATH=%s:$PATH ",
		filepath.Dir(programForUsers(t)))
	steps := guidePage(t, "users.md").Session()
	at := func(command string) int {
		return slices.IndexFunc(steps, func(s doctest.Step) bool { return s.Command == command })
	}
	for _, step := range steps[at("su - alice")+1 : at("exit")] {
		typeWithoutConfiguration(t, login, asAlice, step)
	}
	steps = nil
	for _, step := range guidePage(t, "troubleshooting.md").HostSession() {
		if step.Host == login.Name {
			step.Command = strings.ReplaceAll(step.Command, " /", " "+login.Dir+"/")
			typeWithoutConfiguration(t, login, "", step.Step)
			steps = append(steps, step.Step)
		}
	}
	if len(steps) == 0 {
		t.Error("troubleshooting.md has no commands for the node")
	}
}

func typeWithoutConfiguration(t *testing.T, on *harness.Node, prefix string, step doctest.Step) {
	output, exit := on.Run("unset CAPSTAN_CONF; " + prefix + "bash -o pipefail -c '" + strings.ReplaceAll(step.Command, "'", `'\''`) + "'")
	output = strings.NewReplacer(on.Dir, "", "user 2001", "user alice").Replace(output)
	if err := step.Check(output, exit != nil); err != nil {
		t.Errorf("line %d, %s: %v\n%s", step.Line, step.Command, err, output)
	}
}
