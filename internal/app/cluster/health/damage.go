package health

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/printable"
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
		fmt.Fprintf(&b, "%d more objects were not looked up; `capstan pg query PG` does that for one PG\n", left)
	}
	return b.String()
}
