package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const clusterBinary = "bin/integration.test"

// command is what runs for a job.
type command struct {
	args       []string
	env        []string // in addition to ours
	dir        string
	ownNetwork bool
}

// commands knows how each suite runs.
type commands struct {
	root   string
	seed   uint64 // 0: the fixed seeds
	within string
}

func (c commands) of(j job) command {
	var cmd command
	switch j.suite {
	case target:
		cmd = c.makeTarget(j)
	case unit, race, fuzz:
		cmd = c.goTest(j)
	default:
		cmd = c.clusterTest(j)
	}
	if c.seed != 0 {
		cmd.env = append(cmd.env, fmt.Sprint("CAPSTAN_SEED=", c.seed))
	}
	return cmd
}

func (c commands) makeTarget(j job) command {
	// The variables that selected this job must not select within it. V shows its skips.
	env := []string{"MAKEFLAGS=", "RUN=", "JOBS=", "SUITE=", "ONLY=", "MINUTES=", "SEED=", "V=1"}
	return command{args: []string{"make", "--no-print-directory", j.name}, env: env, dir: c.root}
}

func (c commands) goTest(j job) command {
	pkg, test, _ := strings.Cut(j.name, " ")
	args := []string{"go", "test", pkg, "-v", "-vet=off", "-count=1", "-timeout=30m"}
	// The compiler and the simulations otherwise spend much of their time collecting small heaps.
	env := []string{"GOGC=" + cmp.Or(os.Getenv("GOGC"), "400")}
	if j.suite == race {
		// The searches for seeded bugs repeat other tests hundreds of times.
		args = append(args, "-race", "-skip=^Test(SeededSnapshotBugsAreCaught|ReconnectToTheWrongDaemonIsFound)$")
		env = append(env, "CAPSTAN_SIM_SEEDS=1") // a seed costs ten times as much
	}
	switch {
	case j.suite == fuzz:
		args = append(args, "-run=^$", "-fuzz=^"+test+"$", "-fuzztime="+cmp.Or(os.Getenv("FUZZTIME"), "10s"))
	case c.within != "":
		args = append(args, "-run="+c.within)
	}
	return command{args: args, env: env, dir: c.root}
}

func (c commands) clusterTest(j job) command {
	binary := filepath.Join(c.root, "bin/capstan")
	env := []string{"CAPSTAN_BENCH=" + filepath.Join(c.root, "bin/bench")}
	switch j.suite {
	case mount:
	case longForm:
		env = append(env, "CAPSTAN_REAL=1")
	case moved:
		env = append(env, "CAPSTAN_TEST_RANKS=3")
	case raced:
		binary = filepath.Join(c.root, "bin/raced/capstan")
		fallthrough
	default:
		env = append(env, "CAPSTAN_TEST_MODE="+string(j.suite))
	}
	env = append(env, "CAPSTAN_BIN="+cmp.Or(os.Getenv("CAPSTAN_BIN"), binary))
	args := []string{filepath.Join(c.root, clusterBinary), "-test.v", "-test.paniconexit0", "-test.timeout=4h",
		"-test.run", c.pattern(j)}
	return command{args: args, env: env, dir: filepath.Join(c.root, clusterDir), ownNetwork: true}
}

func (c commands) pattern(j job) string {
	pattern := "^" + j.name + "$"
	if c.within != "" && !j.suite.cluster() {
		return pattern + " " + c.within
	}
	if c.within != "" {
		// Outside parentheses, go test takes a | for the start of another top-level pattern.
		pattern += "/(" + strings.ReplaceAll(c.within, "/", ")/(") + ")"
	}
	return pattern
}

// repeat is the command line that runs a job again.
func (c commands) repeat(j job) string {
	line := fmt.Sprintf("make tests SUITE=%s RUN='%s'", j.suite, strings.ReplaceAll(c.pattern(j), "$", "$$"))
	if j.suite == target {
		line = "make " + j.name
	}
	if c.seed != 0 {
		line += fmt.Sprint(" SEED=", c.seed)
	}
	if protocol := os.Getenv("CAPSTAN_FUSE_PROTOCOL"); protocol != "" {
		line += " CAPSTAN_FUSE_PROTOCOL=" + protocol
	}
	return line
}
