package mdsim

import (
	"fmt"
	"os"
	"regexp"
	"sync"
	"testing"
)

var pinning sync.Mutex

// pinSeed writes a fault's seed into the table of TestSeededFaultsAreCaught if CAPSTAN_SIM_PIN is set.
func pinSeed(t *testing.T, fault string, seed uint64) {
	const table = "fault_test.go"
	if os.Getenv("CAPSTAN_SIM_PIN") == "" {
		return
	}
	pinning.Lock()
	defer pinning.Unlock()
	src, err := os.ReadFile(table)
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile(`(\{"` + regexp.QuoteMeta(fault) + `", [\w.]+, )\d+`)
	if !row.Match(src) {
		t.Fatalf("%s has no row for %q", table, fault)
	}
	if err := os.WriteFile(table, row.ReplaceAll(src, fmt.Append(nil, "${1}", seed)), 0o644); err != nil {
		t.Fatal(err)
	}
}
