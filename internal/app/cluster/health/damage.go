package health

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/mds"
)

// Damage is an object without a good replica.
type Damage struct {
	PG     string `json:"pg"`
	Object string `json:"object"`
	Path   string `json:"path,omitempty"` // of its file or directory, from the file system's root
	Note   string `json:"note,omitempty"` // why there is no path
}

// DamageText has a line for each object that was looked up.
func DamageText(list []Damage) string {
	var b strings.Builder
	left := 0
	for _, d := range list {
		switch {
		case d.Path != "":
			printable.Writef(&b, "damaged: %s (object %s in pg %s)\n", d.Path, d.Object, d.PG)
		case d.Note != "":
			printable.Writef(&b, "damaged: object %s in pg %s: %s\n", d.Object, d.PG, d.Note)
		default:
			left++
		}
	}
	if 0 < left && left < len(list) {
		fmt.Fprintf(&b, "%d more objects were not looked up; `capstan damage ls` lists all\n", left)
	}
	return b.String()
}

// shownFailures is how many of a rank's failures its warning names.
const shownFailures = 3

func damageWarning(daemon string, d mds.Damage) Warning {
	var named []string
	for _, f := range d.Failures[:min(len(d.Failures), shownFailures)] {
		if f.Path != "" {
			f.Error = f.Path + ": " + f.Error
		}
		named = append(named, f.Error)
	}
	if more := d.Count - len(named); more > 0 {
		named = append(named, fmt.Sprintf("%d more, which `capstan daemon %s damage` shows", more, printable.Word(daemon)))
	}
	return warn("METADATA_DAMAGED", daemon, "", "%s", strings.Join(named, "; "))
}
