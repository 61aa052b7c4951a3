package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// Repair is an element of the answer to a daemon's admin command "repairs".
type Repair struct {
	Host string `json:"host"`
	Dir  string `json:"dir"`
	What string `json:"what"`
}

// repairWarnings takes the repairs by daemon. All daemons of a server report those of its own directory.
func repairWarnings(repairs map[string][]Repair) (out []Warning) {
	seen := map[Repair]bool{}
	for _, name := range slices.Sorted(maps.Keys(repairs)) {
		for _, r := range repairs[name] {
			if seen[r] {
				continue
			}
			seen[r] = true
			do := fmt.Sprintf("check that disk; `capstan daemon %s clear-repairs` ends the warning", printable.Word(name))
			if strings.HasPrefix(name, "osd.") {
				do = "run `capstan pg deep-scrub all`, and " + do
			}
			out = append(out, warn("DISK_REPAIRED", name, do, "damage was found in %s on %s: %s", r.Dir, r.Host, r.What))
		}
	}
	return out
}
