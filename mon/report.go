package mon

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// longReports are the commands whose answers take time in proportion to the PGs or the blocklist.
var longReports = []string{"status", "df", "osd df", "pg dump", "blocklist ls"}

// Report returns a function that answers a command with a long answer, or nil for other commands.
// The function works on a copy, so the caller may run it while the leader takes further steps.
func (l *Leader) Report(m *wire.MonCommand) func() wire.Message {
	var args []string
	if json.Unmarshal(m.Args, &args) != nil || !slices.Contains(longReports, strings.Join(args, " ")) {
		return nil // Step answers it, with an error if need be
	}
	snapshot := &Leader{state: l.state, pgStats: maps.Clone(l.pgStats), osds: map[wire.OSDID]*osdLife{}}
	for id, life := range l.osds {
		snapshot.osds[id] = &osdLife{total: life.total, used: life.used, gone: life.gone}
	}
	return func() wire.Message {
		snapshot.command(Message{}, m)
		return snapshot.eff.Send[0].Msg
	}
}
