package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mon"
)

func TestDfSaysOfNoUnconfirmedPoolThatItSurvives(t *testing.T) {
	for _, unconfirmed := range []bool{false, true} {
		coding := &mon.PoolCoding{Pool: "data", Profile: "2+1", Domain: "osd", Counted: true, Objects: 1, SpareOSDs: 1, Unconfirmed: unconfirmed}
		answer, err := json.Marshal([]mon.PoolUsage{{Name: "data", Coding: coding}})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := printPoolUsage(&out, answer); err != nil {
			t.Fatal(err)
		}
		text := out.String()
		if strings.Contains(text, "not compared with all OSDs yet") != unconfirmed || strings.Contains(text, "survives") == unconfirmed {
			t.Errorf("unconfirmed is %v, and df says:\n%s", unconfirmed, text)
		}
	}
}
