package fsbench

import (
	"errors"
	"flag"
	"io"
	"os"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Compare runs fsbench on several file systems, and prints medians and ratios. Everything runs in a
// private network namespace, and in a control group that counts its CPU time.
func Compare() {
	var passed []string
	for _, name := range []string{"n", "big", "cap", "only"} {
		flag.Func(name, "as for fsbench", func(v string) error { passed = append(passed, "-"+name, v); return nil })
	}
	lineup := rig.SetupLineup("capstan loopback")
	source := strings.TrimSpace(rig.Run("go", "env", "GOROOT")) + "/src"
	passed = append(passed, "-cpuacct", rig.CountCPU(), "-tree", source+"/net,"+source+"/crypto")
	lineup.Alternate(func(i int, p rig.Peer) { runOn(p, passed, lineup.File(i, ".json")) })
	var results []string
	for i, name := range lineup.Names {
		results = append(results, name+"="+lineup.File(i, ".json"))
	}
	lineup.Report(func(w io.Writer) error { return writeTables(w, results) })
}

// runOn appends one round's results to a file.
func runOn(p rig.Peer, flags []string, results string) {
	rig.Must(os.Mkdir(p.Dir+"/mnt-a/x", 0o755))
	cmd := rig.Command(append([]string{rig.Self, "fsbench", "-a", p.Dir + "/mnt-a/x", "-b", p.Dir + "/mnt-b/x",
		"-cold", `"$PEER_SCRIPT" remount "$PEER_DIR"`}, flags...)...)
	file := rig.Get(os.OpenFile(results, os.O_WRONLY|os.O_APPEND, 0))
	cmd.Stdout, cmd.Env = file, append(os.Environ(), "PEER_SCRIPT="+p.Script, "PEER_DIR="+p.Dir)
	rig.Must(errors.Join(rig.Start(cmd)(), file.Close()))
}
