package integration

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/base/eventlog"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// In one night a client is evicted, and an OSD, a rank and the leading monitor die. The log tells the
// story after a restart of everything.
func TestEventsTellWhatHappened(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--mons", "3", "--ranks", "1", "--standbys", "1"))
	var story []string
	logged := func(words ...string) {
		t.Helper()
		story = append(story, words...)
		for _, text := range words {
			saysEventually(t, c, []string{text}, "events")
		}
	}
	night, web := filepath.Join(t.TempDir(), "night.conf"), filepath.Join(t.TempDir(), "web.conf")
	c.Must("auth", "create", "night", "--role", "admin", "--out", night)
	c.Must("auth", "create", "web", "--out", web)
	refuses(t, c, []string{"permission denied"}, "events", "--conf", web)
	c.Must("events", "--conf", night) // a query, which is not logged
	refuses(t, c, []string{"no OSD"}, "osd", "out", "\x1b[2J\nforged", "--conf", night)
	c.Must("blocklist", "add", "client.7/abc", "--conf", night)
	logged(`key night        osd out \x1b[2J\nforged (from 127.0.0.1:`, "failed: no OSD", "client.7/abc     evicted: operator")

	c.Kill("osd.1")
	logged("osd.1            down: ", "OSD_DOWN         raised for osd.1")
	holder := regexp.MustCompile(`mds\.\w+`).FindString(c.Must("fs", "status"))
	c.Kill(holder)
	saysEventually(t, c, []string{" " + holder + ": "}, "events", "--kind", "mds")
	var leader string
	testkit.Await(t, "status names the leader", func() bool { // it gives each monitor only a second
		if m := regexp.MustCompile(`(mon\.\w+) \(leads\)`).FindStringSubmatch(c.Must("status")); m != nil {
			leader = m[1]
		}
		return leader != ""
	})
	c.Kill(leader)
	logged(leader+"            down: ", "elected as the leader")
	checkMinuteWarnings(t, c, "MON_DOWN", "OSD_DOWN")
	c.Start()
	logged("osd.1            up at ", "cleared for osd.1", leader+"            up: ")

	c.Stop()
	c.Start()
	says(t, c, story, "events", "--since", "1h")
	says(t, c, []string{"no events"}, "events", "--until", "1h")
	var answer eventlog.Answer
	must(t, json.Unmarshal([]byte(c.Must("events", "--json", "--kind", "command")), &answer))
	commands := slices.DeleteFunc(answer.Events, func(e eventlog.Event) bool { return e.Subject != "key night" })
	if len(commands) != 2 || !strings.HasPrefix(commands[0].Text, "osd out \x1b[2J\nforged") {
		t.Errorf("the commands are %+v", commands)
	}
}

// checkMinuteWarnings runs the check that the leader runs once a minute. It must leave out the
// warnings of the maps, which the log has already.
func checkMinuteWarnings(t *testing.T, c *harness.Cluster, with, without string) {
	cfg, err := conf.Load(c.Conf())
	must(t, err)
	env, err := connect.ToolEnv(cfg)
	must(t, err)
	testkit.Await(t, with+" without "+without, func() bool {
		ofStatus, ofDaemons, err := health.BeyondMaps(t.Context(), env)
		warnings := slices.Concat(ofStatus, ofDaemons)
		has := func(code string) bool {
			return slices.ContainsFunc(warnings, func(w health.Warning) bool { return w.Code == code })
		}
		return err == nil && has(with) && !has(without)
	})
}
