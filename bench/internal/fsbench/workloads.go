package fsbench

import (
	"errors"
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"
	"syscall"
)

// bench is one run, with what earlier workloads leave for later ones.
type bench struct {
	config
	a, b string   // the scratch directory through each mount
	done []string // workloads that have succeeded

	empty, dirs, small [][]string // paths, per worker
	seqBytes           int64
	randBytes          int64
	text               []byte
	inputs             string // a local directory with those of the programs
}

// requirement is a set of things that a workload needs from the command line.
type requirement int

const (
	cold requirement = 1 << iota
	twoMounts
	sourceTree
	python
	atRest
	programs

	// onRequest workloads take long and do not suit every peer, so a pattern that begins with * omits them.
	onRequest = python | atRest | programs
)

type workload struct {
	name  string
	needs requirement
	after string // the workload whose files it uses
	run   func(*bench) (result, error)
}

var workloads = []workload{
	{"create-empty", 0, "", (*bench).createEmpty},
	{"stat-warm", 0, "create-empty", func(b *bench) (result, error) { return b.warm(b.empty, lstat) }},
	{"open-close-warm", 0, "create-empty", func(b *bench) (result, error) { return b.warm(b.empty, openClose) }},
	{"stat-cold", cold, "create-empty", func(b *bench) (result, error) { return b.each(b.empty, lstat) }},
	{"lsl-cold", cold, "create-empty", (*bench).listLong},
	{"rename-same-dir", 0, "create-empty", func(b *bench) (result, error) { return b.renameInto("empty") }},
	{"rename-cross-dir", 0, "create-empty", func(b *bench) (result, error) { return b.renameInto("other") }},
	{"unlink", 0, "create-empty", func(b *bench) (result, error) { return b.each(b.empty, unlink) }},
	{"mkdir", 0, "", (*bench).createDirs},
	{"rmdir", 0, "mkdir", func(b *bench) (result, error) { return b.each(b.dirs, rmdir) }},
	{"small-write", 0, "", (*bench).smallWrite},
	{"small-read-warm", 0, "small-write", func(b *bench) (result, error) { return b.warm(b.small, readSmall) }},
	{"small-read-cold", cold, "small-write", func(b *bench) (result, error) { return b.each(b.small, readSmall) }},
	{"small-write-fsync", 0, "", (*bench).smallWriteFsync},
	{"shared-dir-create", 0, "", (*bench).sharedCreate},
	{"seq-write", 0, "", (*bench).seqWrite},
	{"seq-read-warm", 0, "seq-write", (*bench).seqReadWarm},
	{"seq-read-cold", cold, "seq-write", (*bench).seqRead},
	{"seq-read-64k-cold", cold, "seq-write", (*bench).seqReadInPieces},
	{"mmap-rand-cold", cold, "seq-write", (*bench).touchMappedPages},
	{"scan-4k-append-cold", cold, "seq-write", (*bench).scanAppendable},
	{"reread-4k", 0, "seq-write", (*bench).rereadReadOnly},
	{"reread-4k-rdwr", 0, "seq-write", (*bench).rereadReadWrite},
	{"rand-write-4k", 0, "", (*bench).randWrite},
	{"rand-read-4k-cold", cold, "rand-write-4k", (*bench).randRead},
	{"fsync-append-4k", 0, "", (*bench).fsyncAppend},
	{"cp-tree", sourceTree, "", (*bench).copyTree},
	{"grep-tree-cold", sourceTree | cold, "cp-tree", (*bench).readTree},
	{"rm-tree", sourceTree, "cp-tree", (*bench).removeTree},
	{"visibility", twoMounts, "", (*bench).visibilityOpen},
	{"visibility-c2o", twoMounts, "", (*bench).visibilityCloseToOpen},
	{"create-visibility", twoMounts, "", func(b *bench) (result, error) { return b.createVisibility(0) }},
	{"create-visibility-neg", twoMounts, "", func(b *bench) (result, error) { return b.createVisibility(2) }},
	{"stat-then-create", twoMounts, "", (*bench).statThenCreate},
	{"rename-visibility", twoMounts, "", (*bench).renameVisibility},
	{"append-2", twoMounts, "", func(b *bench) (result, error) { return b.appendFromBoth(1) }},
	{"append-2-concurrent", twoMounts, "", func(b *bench) (result, error) { return b.appendFromBoth(2) }},
	{"log-alone", twoMounts, "", logWriter{}.run},
	{"log-statted", twoMounts, "", logWriter{stat: true}.run},
	{"log-followed", twoMounts, "", logWriter{stat: true, read: true}.run},
	{"ckpt-file-each", twoMounts, "", checkpoint{}.run},
	{"ckpt-regions", twoMounts, "", checkpoint{shared: true}.run},
	{"ckpt-interleaved", twoMounts, "", checkpoint{shared: true, interleaved: true}.run},
	{"ckpt-interleaved-lazy", twoMounts, "", checkpoint{shared: true, interleaved: true, lazy: true}.run},
	{"ckpt-16", twoMounts, "", func(b *bench) (result, error) { return b.checkpointOfMany(0) }},
	{"ckpt-16-direct", twoMounts, "", func(b *bench) (result, error) { return b.checkpointOfMany(syscall.O_DIRECT) }},
	{"fcntl-pingpong", twoMounts, "", func(b *bench) (result, error) { return b.pingPong("fcntl") }},
	{"flock-pingpong", twoMounts, "", func(b *bench) (result, error) { return b.pingPong("flock") }},
	{"sqlite-select", python, "", (*bench).sqliteSelect},
	{"run-tar", programs | sourceTree, "", unpackTar.run},
	{"run-rsync", programs | sourceTree, "", copyWithRsync.run},
	{"run-git-clone", programs | sourceTree, "", gitClone.run},
	{"run-git-status", programs | sourceTree | cold, "run-git-clone", gitStatus.run},
	{"run-imports", programs | sourceTree | cold, "", pythonImports.run},
	{"run-c-build", programs | sourceTree | cold, "", buildC.run},
	{"dataset-4k-package", python, "", epoch{method: "package", size: smallBlock}.run},
	{"dataset-4k-threads", python, "", epoch{method: "threads", size: smallBlock}.run},
	{"dataset-4k-plain", python, "", epoch{method: "plain", size: smallBlock}.run},
	{"dataset-4k-cached-package", python, "", epoch{method: "package", size: smallBlock, cached: true}.run},
	{"dataset-4k-cached-threads", python, "", epoch{method: "threads", size: smallBlock, cached: true}.run},
	{"dataset-110k-package", python, "", epoch{method: "package", size: largeSample}.run},
	{"dataset-110k-threads", python, "", epoch{method: "threads", size: largeSample}.run},
	{"dataset-110k-plain", python, "", epoch{method: "plain", size: largeSample}.run},
	{"stored-random-write", atRest, "", (*bench).storeRandom},
	{"stored-text-write", atRest | sourceTree, "", (*bench).storeText},
	{"stored-text-read-cold", atRest | sourceTree | cold, "stored-text-write", (*bench).readText},
	{"stored-text-read-4k-cold", atRest | sourceTree | cold, "stored-text-write", (*bench).readTextBlocks},
	{"stored-text-fsync-4k-cold", atRest | sourceTree | cold, "stored-text-write", (*bench).overwriteTextBlocks},
}

// matching returns the workloads that the value of -only names.
func matching(only string) ([]workload, error) {
	var wanted []string
	for pattern := range strings.SplitSeq(only, ",") {
		before := len(wanted)
		for _, w := range workloads {
			if ok, err := path.Match(pattern, w.name); err != nil {
				return nil, fmt.Errorf("-only %s: %w", pattern, err)
			} else if ok && (w.needs&onRequest == 0 || !strings.HasPrefix(pattern, "*")) {
				wanted = append(wanted, w.name)
			}
		}
		if len(wanted) == before {
			return nil, fmt.Errorf("-only %s matches no workload", pattern)
		}
	}
	return slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !slices.Contains(wanted, w.name) }), nil
}

// selectWorkloads returns those that match -only and that the other flags make possible.
func selectWorkloads(c config) ([]workload, error) {
	wanted, err := matching(c.only)
	return slices.DeleteFunc(wanted, func(w workload) bool {
		return w.needs&(cold|python) != 0 && c.coldCommand == "" ||
			w.needs&twoMounts != 0 && c.dirB == "" ||
			w.needs&sourceTree != 0 && c.trees == "" ||
			w.needs&python != 0 && (c.pythonDir == "" || c.pidFile == "") ||
			w.needs&atRest != 0 && c.settleCommand == ""
	}), err
}

// execute prepares w's files and caches, and runs it.
func (b *bench) execute(w workload) (result, error) {
	if w.after != "" && !slices.Contains(b.done, w.after) {
		i := slices.IndexFunc(workloads, func(other workload) bool { return other.name == w.after })
		if _, err := b.execute(workloads[i]); err != nil {
			return result{}, fmt.Errorf("%s: %w", w.after, err)
		}
	}
	if w.needs&programs == 0 { // those first prepare their files
		if err := b.calmDown(w.needs&cold != 0); err != nil {
			return result{}, err
		}
	}
	res, err := w.run(b)
	if err == nil {
		b.done = append(b.done, w.name)
	}
	return res, err
}

func (b *bench) remount() error {
	if _, err := b.asRoot(b.coldCommand); err != nil {
		return fmt.Errorf("cold command: %w", err)
	}
	return waitFor(b.a)
}

// output runs a command. An error includes its standard error.
func output(name string, args ...string) ([]byte, error) {
	return outputOf(exec.Command(name, args...))
}

func outputOf(cmd *exec.Cmd) ([]byte, error) {
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return out, err
}
