package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/internal/conf"
	"github.com/capstan-fs/capstan/internal/metrics"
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

// The file holds what publicNames returns at the release. It never changes.
func TestReleasedNamesStay(t *testing.T) {
	released, err := os.ReadFile("testdata/names-c03c92e.txt")
	if err != nil {
		t.Fatal(err)
	}
	current := publicNames()
	for name := range strings.SplitSeq(strings.TrimSpace(string(released)), "\n") {
		if !slices.Contains(current, name) {
			t.Errorf("released in c03c92e and gone: %s", name)
		}
	}
}
