// Package figures measures the figures that the manual publishes, and writes them into its pages.
//
//	bench compare ───────▶ peers.json ──────▶ README.md, its chart and docs/performance.md
//	make fault-times ────▶ pauses.json ─────▶ README.md and docs/reference/guarantees.md
//	bench ranks ─────────▶ ranks.json ──────▶ docs/performance.md and its chart
//
// results.go, ranks.go and features.go list what is published, and pages.go the places where it appears.
// Only this file, measure.go and features.go run programs or touch files.
package figures

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

var (
	fullSize = sizes{Rounds: 3, Files: 2000, BigMiB: 128, LimitSeconds: 1, Trials: 5, SettleSeconds: 20, SpanSeconds: 10}
	tinySize = sizes{Rounds: 1, Files: 20, BigMiB: 4, LimitSeconds: 0.5, Trials: 1, SettleSeconds: 1, SpanSeconds: 1}
)

// Run is the sub-command figures.
func Run() {
	dir := flag.String("out", "/var/tmp/capstan-figures", "`directory` for the clusters and the results")
	tiny := flag.Bool("tiny", false, "try the command with tiny sizes, and write the pages under -out")
	again := flag.Bool("again", false, "measure nothing, and write the pages from the last results")
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	only := flag.String("only", "", fmt.Sprint("one `part` of the figures: ", names))
	rig.Parse()
	out := rig.Get(filepath.Abs(*dir))
	source := rig.Source()
	size, target := fullSize, source
	if *tiny {
		size, target = tinySize, out
	}
	chosen := slices.DeleteFunc(slices.Clone(parts), func(p part) bool { return *only != "" && p.name != *only })
	if len(chosen) == 0 {
		rig.Failf("-only: there is no part %q; there are %v", *only, names)
	}
	for _, p := range chosen {
		for _, s := range p.sections { // a lost marker should not cost a whole run
			rig.Get(s.replace(rig.Read(filepath.Join(source, s.page)), ""))
		}
	}

	for _, p := range chosen {
		saved := filepath.Join(out, p.name+".json")
		if !*again {
			data := rig.Get(json.MarshalIndent(p.measure(size, out), "", "\t"))
			rig.Must(os.WriteFile(saved, data, 0o644))
		}
		var r results
		rig.Must(json.Unmarshal([]byte(rig.Read(saved)), &r))
		if r.Sizes != size {
			rig.Failf("%s is of a run with sizes %+v, not %+v", saved, r.Sizes, size)
		}
		p.publish(r, source, target)
		source = target // the parts share a page
	}
}

// publish reads the pages under source, and writes them under target with the new figures.
func (p part) publish(r results, source, target string) {
	pages := map[string]string{}
	for _, s := range p.sections {
		pages[s.page] = rig.Read(filepath.Join(source, s.page))
	}
	for name, text := range rig.Get(p.rewrite(r, pages)) {
		path := filepath.Join(target, name)
		rig.Must(os.MkdirAll(filepath.Dir(path), 0o755))
		rig.Must(os.WriteFile(path, []byte(text), 0o644))
		fmt.Println("wrote", path)
	}
}
