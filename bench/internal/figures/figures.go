// Package figures measures the figures that the manual publishes, and writes them into its pages.
//
//	bench compare ─────┐                    ┌─▶ README.md and its chart
//	                   ├─▶ results.json ────┼─▶ docs/performance.md
//	make fault-times ──┘                    └─▶ docs/reference/guarantees.md
//
// results.go lists the published workloads and faults, and pages.go the places where they appear.
// Only this file and measure.go run programs or touch files.
package figures

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

var (
	fullSize = sizes{Rounds: 3, Files: 2000, BigMiB: 128, LimitSeconds: 1, Trials: 5}
	tinySize = sizes{Rounds: 1, Files: 20, BigMiB: 4, LimitSeconds: 0.5, Trials: 1}
)

// Run is the sub-command figures.
func Run() {
	dir := flag.String("out", "/var/tmp/capstan-figures", "`directory` for the clusters and results.json")
	tiny := flag.Bool("tiny", false, "try the command with tiny sizes, and write the pages under -out")
	again := flag.Bool("again", false, "measure nothing, and write the pages from the last results.json")
	rig.Parse()
	out := rig.Get(filepath.Abs(*dir))
	source := rig.Source()
	size, target := fullSize, source
	if *tiny {
		size, target = tinySize, out
	}
	for _, s := range sections { // a lost marker should not cost a whole run
		rig.Get(s.replace(rig.Read(filepath.Join(source, s.page)), ""))
	}

	saved := filepath.Join(out, "results.json")
	if !*again {
		data := rig.Get(json.MarshalIndent(measure(size, out), "", "\t"))
		rig.Must(os.WriteFile(saved, data, 0o644))
	}
	var r results
	rig.Must(json.Unmarshal([]byte(rig.Read(saved)), &r))
	if r.Sizes != size {
		rig.Failf("%s is of a run with sizes %+v, not %+v", saved, r.Sizes, size)
	}
	publish(r, source, target)
}

// publish reads the pages under source, and writes them under target with the new figures.
func publish(r results, source, target string) {
	pages := map[string]string{}
	for _, s := range sections {
		pages[s.page] = rig.Read(filepath.Join(source, s.page))
	}
	for name, text := range rig.Get(rewrite(r, pages)) {
		path := filepath.Join(target, name)
		rig.Must(os.MkdirAll(filepath.Dir(path), 0o755))
		rig.Must(os.WriteFile(path, []byte(text), 0o644))
		fmt.Println("wrote", path)
	}
}
