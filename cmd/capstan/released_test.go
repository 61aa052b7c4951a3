package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// publicNames lists the verbs, flags, settings and metrics that scripts may depend on.
func publicNames() []string {
	names := commandNames(root())
	for _, k := range conf.Knobs {
		names = append(names, "setting "+k.Name)
	}
	for _, d := range metrics.Defs {
		names = append(names, "metric "+d.Name)
		for _, label := range d.Labels {
			names = append(names, fmt.Sprintf("label %s %s", d.Name, label))
		}
	}
	return names
}

func commandNames(cmd *cobra.Command) []string {
	names := []string{"verb " + cmd.CommandPath()}
	add := func(f *pflag.Flag) {
		value := " VALUE"
		if f.NoOptDefVal != "" {
			value = ""
		}
		names = append(names, fmt.Sprintf("flag %s --%s%s", cmd.CommandPath(), f.Name, value))
		if f.Shorthand != "" {
			names = append(names, fmt.Sprintf("flag %s -%s is --%s", cmd.CommandPath(), f.Shorthand, f.Name))
		}
	}
	cmd.LocalFlags().VisitAll(add)
	cmd.InheritedFlags().VisitAll(add)
	for _, sub := range cmd.Commands() {
		names = append(names, commandNames(sub)...)
	}
	return names
}

// Each file holds what publicNames returned at a release. The files never change.
func TestReleasedNamesStay(t *testing.T) {
	current := publicNames()
	for _, version := range []string{"0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"} {
		released, err := os.ReadFile("testdata/names-" + version + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		for name := range strings.SplitSeq(strings.TrimSpace(string(released)), "\n") {
			if !slices.Contains(current, name) {
				t.Errorf("released in %s and gone: %s", version, name)
			}
		}
	}
}
