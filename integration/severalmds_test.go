package integration

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
)

// awaitRanksOn waits for so many standbys, and for active ranks on the servers named by one letter each.
func awaitRanksOn(t *testing.T, h *harness.Node, servers string, standbys int) {
	t.Helper()
	awaitCommand(t, h, "capstan status --json", func(out string) bool {
		var s health.Status
		var on []string
		if json.Unmarshal([]byte(out), &s) != nil {
			return false
		}
		for _, r := range s.Ranks {
			if r.State == "active" {
				on = append(on, strings.TrimPrefix(r.Name, "mds.")[:1])
			}
		}
		slices.Sort(on)
		return strings.Join(on, "") == servers && len(s.Standbys) == standbys
	})
}

func severalMDS(t *testing.T, servers []*harness.Node, client *harness.Node) {
	a, c := servers[0], servers[2]
	files := writtenFiles{}
	files.add(t, client)
	a.Must("capstan fs set ranks 3")
	awaitOutput(t, a, "capstan health", `STANDBYS_TOO_FEW.*1 of 3 ranks`)
	a.Must("capstan config set mds_per_server 2")
	awaitRanksOn(t, a, "abc", 3)
	if out, _ := a.Run("capstan health"); strings.Contains(out, "STANDBYS_TOO_FEW") { // it may warn of slow operations
		t.Errorf("four daemons would be left for three ranks:\n%s", out)
	}

	if os.Getenv("CAPSTAN_REAL") != "" { // a rank leaves a failed server, and returns
		c.SwitchOff()
		awaitOutput(t, a, "capstan fs status", `(?s)(active +mds\.[ab].*){3}`)
		files.add(t, client)
		c.Plug()
		c.Must(startServer)
		awaitRanksOn(t, a, "abc", 3)
	}

	a.Must("capstan fs set ranks 4")
	awaitOutput(t, a, "capstan fs status", `(?s)(active.*){4}`)
	refusedOn(t, a, "capstan config unset mds_per_server", "3 MDS daemons for 4 ranks")
	a.Must("capstan fs set ranks 3")
	awaitOutput(t, a, "capstan config unset mds_per_server", "no longer set")
	awaitRanksOn(t, a, "abc", 0)
	awaitOutput(t, a, "ls var/lib/capstan | grep ^mds", `^mds.a\n$`)
	files.add(t, client)
	files.check(t, client)
}
