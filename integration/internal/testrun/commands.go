package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
)

const (
	clusterBinary = "bin/integration.test"
	// nestedEnv is set for a make target, which may start testrun again under other conditions.
	nestedEnv = "CAPSTAN_TESTRUN_NESTED"
)

// command is what runs for a row.
type command struct {
	args       []string
	env        []string // in addition to ours
	dir        string
	ownNetwork bool
}

// commands knows how each suite runs.
type commands struct {
	root     string
	table    testplan.Table
	seed     uint64 // 0 leaves each test its own default
	subtests string
}

func (c commands) of(key testplan.Key) command {
	var cmd command
	switch key.Suite {
	case testplan.Make:
		cmd = c.makeTarget(key)
	case testplan.Unit, testplan.Race, testplan.Fuzz:
		cmd = c.goTest(key)
	default:
		cmd = c.clusterTest(key)
	}
	if c.seed != 0 {
		for _, name := range []string{"SEED", "CAPSTAN_SIM_FROM", "CAPSTAN_DIFFER_FROM"} {
			cmd.env = append(cmd.env, fmt.Sprintf("%s=%d", name, c.seed))
		}
	}
	return cmd
}

func (c commands) makeTarget(key testplan.Key) command {
	// The variables that selected this row must not select within it.
	env := []string{nestedEnv + "=1", "MAKEFLAGS=", "RUN=", "JOBS=", "SUITE="}
	return command{args: []string{"make", "--no-print-directory", key.Name}, env: env, dir: c.root}
}

func (c commands) goTest(key testplan.Key) command {
	pkg, test := key.Split()
	args := []string{"go", "test", pkg, "-v", "-vet=off", "-count=1", "-timeout=30m"}
	// The compiler and the simulations otherwise spend much of their time collecting small heaps.
	env := []string{"GOGC=" + cmp.Or(os.Getenv("GOGC"), "400")}
	if key.Suite == testplan.Race {
		args = append(args, "-race")
		env = append(env, "CAPSTAN_SIM_SEEDS=1") // a seed costs ten times as much
	}
	splitOff := c.table.SplitOff(key)
	switch {
	case key.Suite == testplan.Fuzz:
		args = append(args, "-run=^$", "-fuzz=^"+test+"$", "-fuzztime="+cmp.Or(os.Getenv("FUZZTIME"), "10s"))
	case test != "":
		args = append(args, "-run=^"+test+"$")
	case len(splitOff) > 0:
		args = append(args, "-skip=^("+strings.Join(splitOff, "|")+")$")
	}
	return command{args: args, env: env, dir: c.root}
}

func (c commands) clusterTest(key testplan.Key) command {
	binary := filepath.Join(c.root, "bin/capstan")
	env := []string{"CAPSTAN_BENCH=" + filepath.Join(c.root, "bin/bench")}
	switch key.Suite {
	case testplan.Mount:
	case testplan.Real:
		env = append(env, "CAPSTAN_REAL=1")
	case testplan.Moved:
		env = append(env, "CAPSTAN_TEST_RANKS=3")
	case testplan.Raced:
		binary = filepath.Join(c.root, "bin/raced/capstan")
		fallthrough
	default:
		env = append(env, "CAPSTAN_TEST_MODE="+string(key.Suite))
	}
	env = append(env, "CAPSTAN_BIN="+cmp.Or(os.Getenv("CAPSTAN_BIN"), binary))
	args := []string{filepath.Join(c.root, clusterBinary), "-test.v", "-test.paniconexit0", "-test.timeout=4h",
		"-test.run", c.pattern(key)}
	return command{args: args, env: env, dir: filepath.Join(c.root, testplan.ClusterDir), ownNetwork: true}
}

func (c commands) pattern(key testplan.Key) string {
	pattern := "^" + key.Name + "$"
	if c.subtests != "" {
		// Outside parentheses, go test takes a | for the start of another top-level pattern.
		pattern += "/(" + strings.ReplaceAll(c.subtests, "/", ")/(") + ")"
	}
	return pattern
}

// repeat is the command line that runs a row again.
func (c commands) repeat(key testplan.Key) string {
	line := fmt.Sprintf("make tests SUITE=%s RUN='%s'", key.Suite, strings.ReplaceAll(c.pattern(key), "$", "$$"))
	if c.seed != 0 {
		line += fmt.Sprint(" SEED=", c.seed)
	}
	if protocol := os.Getenv("CAPSTAN_FUSE_PROTOCOL"); protocol != "" {
		line += " CAPSTAN_FUSE_PROTOCOL=" + protocol
	}
	return line
}
