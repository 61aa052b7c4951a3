package conf

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestEachSourceOverridesThoseBeforeIt(t *testing.T) {
	c, err := Parse("scrub_every = '168h'\nslow_op = '2s'\nlog_level = 'warn'") // the first is the default
	if err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"CAPSTAN_SLOW_OP": "3s", "CAPSTAN_LOG_LEVEL": "error", "CAPSTAN_WRONG": "not shared"}
	var flags Overrides
	if err := errors.Join(c.ApplyEnvironment(func(name string) string { return env[name] }),
		flags.Put("log_level", "debug"), flags.Apply(c)); err != nil {
		t.Fatal(err)
	}
	merged, err := c.WithCluster(&wire.Settings{Entries: []wire.Setting{
		{Name: "log_level", Value: "trace"}, {Name: "of_a_newer_release", Value: "1"}, {Name: "recovery_rate", Value: "1MiB"},
		{Name: "repl_grace", Value: "9h"}, {Name: "scrub_every", Value: "1h"}, {Name: "slow_op", Value: "9s"}}})
	if err == nil || !strings.Contains(err.Error(), "of_a_newer_release") || !strings.Contains(err.Error(), "repl_grace") {
		t.Errorf("the error should name the two unusable values: %v", err)
	}
	for name, want := range map[string]string{"repl_grace": "3s default", "recovery_rate": "1MiB cluster",
		"scrub_every": "168h file", "slow_op": "3s environment", "log_level": "debug flag"} {
		k, _ := Lookup(name)
		if got := k.Value(merged) + " " + string(k.Source(merged)); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
	if k, _ := Lookup("recovery_rate"); k.Source(c) != FromDefault {
		t.Error("WithCluster changed its receiver")
	}
}

func TestSharedValuesParseLikeFlags(t *testing.T) {
	for _, tc := range [][3]string{
		{"recovery_rate", "0.5g", "512MiB"}, {"osd_out_after", "1d", "24h"}, {"osd_out_after", "90m", "1h30m"},
		{"osd_out_after", "3610", "1h10s"}, {"osd_out_after", "10m", "10m"}, {"slow_op", "100ms", "100ms"},
		{"mds_dir_split", "5k", "5000"}, {"log_level", "DEBUG", "debug"}, {"mds_cache_memory", "auto", "auto"},
	} {
		if got, err := ParseShared(tc[0], tc[1]); got != tc[2] || err != nil {
			t.Errorf("%s %s: %q, %v, want %s", tc[0], tc[1], got, err, tc[2])
		}
	}
	for _, tc := range [][3]string{
		{"recovery_rte", "1", "did you mean recovery_rate"}, {"osd_out_after", "0", "between 1s and 720h"},
		{"log_level", "", "config unset"}, {"osd_data", "/x", "one host"}, {"mon_addrs", "a:1", "before the monitors"},
		{"osd_lease", "1s", "lease"}, {"pool_size", "2", "pool set"}, {"auth_key", "x", "before the monitors"},
	} {
		if _, err := ParseShared(tc[0], tc[1]); err == nil || !strings.Contains(err.Error(), tc[2]) {
			t.Errorf("%s %q: %v, want a refusal with %q", tc[0], tc[1], err, tc[2])
		}
	}
}

func TestScopesNameSettingsWhoseValuesSurviveDisplay(t *testing.T) {
	for _, row := range notShared {
		for _, name := range row.names {
			if k, err := Lookup(name); err != nil || k.Shared() {
				t.Errorf("%s is shared, or %v", name, err)
			}
		}
	}
	for name := range shared {
		k, err := Lookup(name)
		if err != nil || k.Secret {
			t.Fatalf("%s is secret, or %v", name, err)
		}
		for _, text := range slices.DeleteFunc([]string{k.Def, k.Min, k.Max}, func(s string) bool { return s == "" }) {
			var direct, stored Config
			shown, err := ParseShared(name, text)
			if err := errors.Join(err, k.Set(&direct, text), k.Set(&stored, shown)); err != nil || k.text(&direct) != k.text(&stored) {
				t.Errorf("%s %s is stored as %q: %v", name, text, shown, err)
			}
		}
	}
}
