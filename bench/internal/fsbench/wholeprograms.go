package fsbench

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// A program is a shell script that is timed as one operation. Scripts run in the scratch directory.
// $INPUTS is a local directory, and $TREE the first of the source trees.
type program struct {
	prepare string // runs once
	reset   string // runs before each run
	cold    bool
	script  string
}

var (
	unpackTar = program{
		prepare: `tar -C "$TREE" --mode=u+w -cf "$INPUTS/tree.tar" .`,
		reset:   `rm -rf tar; mkdir tar`,
		script:  `tar -C tar -xf "$INPUTS/tree.tar"`,
	}
	copyWithRsync = program{prepare: `copy_tree rsync`, reset: `rm -rf rsync`, script: `rsync -a "$INPUTS/rsync/" rsync`}

	gitClone = program{
		prepare: `copy_tree git; cd "$INPUTS/git"; git init -q; git add .
			git -c user.name=bench -c user.email=bench@example.org commit -qm tree; git gc -q`,
		reset:  `rm -rf git`,
		script: `git clone -q --no-local "$INPUTS/git" git`,
	}
	// The first status compares the files that were written in the same second as the index.
	gitStatus = program{prepare: `sleep 1; git -C git status`, cold: true, script: `changes=$(git -C git status -s); test -z "$changes"`}

	pythonImports = program{
		prepare: `lib=$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))'); mkdir python
			cp "$lib"/*.py python
			for package in asyncio collections concurrent email http importlib json logging re unittest urllib xml; do
				[ ! -d "$lib/$package" ] || cp -r "$lib/$package" python
			done
			` + imports,
		cold:   true,
		script: imports,
	}

	buildC = program{
		prepare: `mkdir -p c/include; cd c
			for h in $(seq 40); do echo "int function$h(int);" >include/h$h.h; done
			for i in $(seq 20); do
				seq -f '#include <h%g.h>' 40 >f$i.c
				echo "int function$i(int n) { return n + $i; }" >>f$i.c
			done
			echo 'int main(void) { return 0; }' >main.c
			printf 'CFLAGS = -Iinclude -MD\nmain: $(patsubst %%.c,%%.o,$(wildcard *.c))\n' >Makefile`,
		reset:  `rm -f c/*.o c/*.d c/main`,
		cold:   true,
		script: `make -s -j2 -C c; c/main`,
	}
)

const imports = `PYTHONPATH=$PWD/python python3 -c 'import argparse, asyncio, email.parser, http.client, json, logging, unittest, xml.dom.minidom'`

// prologue begins every script.
const prologue = `TREE=$(realpath "$TREE")
	copy_tree() { cp -r --no-preserve=mode "$TREE" "$INPUTS/$1"; }
	cd "$0"
`

// maxRuns limits the runs of a program. They also end once they have taken the workload's time limit.
const maxRuns = 3

// run returns the median run, since one is too short to be steady.
func (p program) run(b *bench) (result, error) {
	if b.inputs == "" {
		dir, err := os.MkdirTemp("", "fsbench")
		if err != nil {
			return result{}, err
		}
		b.inputs = dir
	}
	if err := b.shell(p.prepare); err != nil {
		return result{}, fmt.Errorf("prepare: %w", err)
	}
	var runs []result
	for spent := 0.0; len(runs) < maxRuns && spent < b.limit.Seconds(); {
		res, err := p.runOnce(b)
		if err != nil {
			return res, err
		}
		runs = append(runs, res)
		spent += 1 / res.Rate
	}
	slices.SortFunc(runs, func(a, b result) int { return cmp.Compare(a.Rate, b.Rate) })
	return runs[len(runs)/2], nil
}

func (p program) runOnce(b *bench) (result, error) {
	if err := b.shell(p.reset); err != nil {
		return result{}, fmt.Errorf("reset: %w", err)
	}
	if err := b.calmDown(p.cold); err != nil {
		return result{}, err
	}
	return b.measure(1, func(w *worker) error {
		began := time.Now()
		err := b.shell(p.script)
		w.latencies = append(w.latencies, time.Since(began))
		return err
	})
}

func (b *bench) shell(script string) error {
	tree, _, _ := strings.Cut(b.trees, ",")
	cmd := exec.Command("sh", "-ec", prologue+script, b.a)
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin", "HOME=" + b.inputs, "INPUTS=" + b.inputs, "TREE=" + tree}
	_, err := outputOf(cmd)
	return err
}

func (b *bench) removeInputs() error {
	if b.inputs == "" {
		return nil
	}
	return os.RemoveAll(b.inputs)
}
