package fsbench

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// inNamespace marks the second stage of Compare. bench/peers/moosefs.sh checks it too.
const inNamespace = "COMPARE_IN_NETNS"

// Compare runs fsbench on several file systems, and prints medians and ratios. Everything runs in a
// private network namespace, and in a control group that counts its CPU time.
func Compare() {
	list := flag.String("peers", "capstan loopback", `what to measure; ratios are the first divided by each other
  capstan, capstan-tls      the working tree, open or with dev up --secure
  ceph, moosefs, loopback   see bench/peers
  PATH or REVISION          another capstan binary, or a git revision to build
`)
	rounds := rig.Count("rounds", 3, "runs of each peer, each on a new cluster, in an order that reverses every round")
	dir := flag.String("out", "/var/tmp/capstan-compare", "`directory` for the clusters, the raw results and table.md")
	var passed []string
	for _, name := range []string{"n", "big", "cap", "only"} {
		flag.Func(name, "as for fsbench", func(v string) error { passed = append(passed, "-"+name, v); return nil })
	}
	rig.Parse()
	peers, out := strings.Fields(*list), rig.Get(filepath.Abs(*dir))
	if len(peers) == 0 {
		rig.Failf("-peers is empty")
	}
	file := func(i int, suffix string) string { return fmt.Sprint(out, "/peer", i, suffix) }
	open := func(i int) rig.Peer {
		rig.Must(errors.Join(os.Setenv("PEER", peers[i]), os.Setenv("BINARY", file(i, ".bin"))))
		script := "capstan"
		if slices.Contains([]string{"ceph", "moosefs", "loopback"}, peers[i]) {
			script = peers[i]
		}
		return rig.NewPeer(script, out+"/running")
	}
	if os.Getenv(inNamespace) == "" { // builds may download modules, so they come first
		if os.Getuid() != 0 {
			rig.Failf("needs root, for mounts, a network namespace and a control group")
		}
		if _, err := os.Stat(out + "/running"); err == nil {
			rig.Failf("%s/running exists: another run uses it, or was killed; choose another -out", out)
		}
		rig.Must(os.MkdirAll(out, 0o755))
		for i, name := range peers {
			build(name, file(i, ".bin"))
			open(i)
			rig.Must(os.WriteFile(file(i, ".json"), nil, 0o644))
		}
		args := append([]string{"unshare", "--net", rig.Get(os.Executable())}, os.Args[1:]...)
		rig.Must(syscall.Exec(rig.Get(exec.LookPath("unshare")), args, append(os.Environ(), inNamespace+"=1")))
	}

	rig.Run("ip", "link", "set", "lo", "up")
	source := strings.TrimSpace(rig.Run("go", "env", "GOROOT")) + "/src"
	passed = append(passed, "-cpuacct", rig.CountCPU(), "-tree", source+"/net,"+source+"/crypto")
	began := time.Now()
	for round := range *rounds {
		for i := range peers {
			if round%2 == 1 {
				i = len(peers) - 1 - i
			}
			fmt.Fprintf(os.Stderr, "%.0f s: round %d of %d: %s\n", time.Since(began).Seconds(), round+1, *rounds, peers[i])
			rig.Scope(func() { runOn(open(i), passed, file(i, ".json")) })
		}
	}
	var results []string
	for i, name := range peers {
		results = append(results, name+"="+file(i, ".json"))
	}
	fmt.Fprintf(os.Stderr, "%.0f s: writing %s/table.md\n", time.Since(began).Seconds(), out)
	page := rig.Get(os.Create(out + "/table.md"))
	rig.Must(errors.Join(writeTables(io.MultiWriter(page, os.Stdout), results), page.Close()))
}

func build(peer, binary string) {
	rig.Must(os.RemoveAll(binary))
	switch info, err := os.Stat(peer); {
	case peer == "ceph" || peer == "moosefs":
	case peer == "capstan" || peer == "capstan-tls":
		rig.Build(rig.Source(), "./cmd/capstan", binary)
	case peer == "loopback":
		rig.Build(rig.Source(), rig.Loopback, binary)
	case err == nil && info.Mode().IsRegular():
		rig.Run("cp", "--", peer, binary)
	default:
		if _, err := rig.Try("git", "-C", rig.Source(), "cat-file", "-e", peer+"^{commit}"); err != nil {
			rig.Failf("%s is not capstan, capstan-tls, ceph, moosefs, loopback, a file or a git revision", peer)
		}
		tree := binary + ".source" // a fixed path, so that the next run finds the build cached
		rig.Must(os.RemoveAll(tree))
		rig.Checkout(peer, tree)
		rig.Run("go", "build", "-C", tree, "-buildvcs=false", "-o", binary, "./cmd/capstan")
		rig.Must(os.RemoveAll(tree))
	}
}

// runOn starts the peer, and appends one round's results to a file.
func runOn(p rig.Peer, flags []string, results string) {
	p.Up()
	rig.Must(os.Mkdir(p.Dir+"/mnt-a/x", 0o755))
	cmd := rig.Command(append([]string{rig.Self, "fsbench", "-a", p.Dir + "/mnt-a/x", "-b", p.Dir + "/mnt-b/x",
		"-cold", `"$PEER_SCRIPT" remount "$PEER_DIR"`}, flags...)...)
	file := rig.Get(os.OpenFile(results, os.O_WRONLY|os.O_APPEND, 0))
	cmd.Stdout, cmd.Env = file, append(os.Environ(), "PEER_SCRIPT="+p.Script, "PEER_DIR="+p.Dir)
	rig.Must(errors.Join(rig.Start(cmd)(), file.Close()))
}
