package rig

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
)

// inNamespace marks the second stage of SetupLineup. bench/peers/moosefs.sh checks it too.
const inNamespace = "COMPARE_IN_NETNS"

// namedPeers begin with the name of their script. Any other peer is a build of Capstan.
var namedPeers = []string{"capstan", "capstan-tls", "capstan-pod", "capstan-squash", "capstan-encrypted", "capstan-ec",
	"capstan-zstd", "capstan-ec-zstd", "ceph", "ceph-ec", "ceph-zstd", "moosefs", "loopback", "local"}

func scriptOf(peer string) string {
	if !slices.Contains(namedPeers, peer) {
		return "capstan"
	}
	script, _, _ := strings.Cut(peer, "-")
	return script
}

// Lineup is the peers that a measurement compares, and the directory for their files.
type Lineup struct {
	Names  []string
	Out    string
	rounds int
}

// SetupLineup adds the flags -peers, -rounds and -out, calls Parse and builds the peers. It then
// restarts the program in a private network namespace, and returns only there.
func SetupLineup(defaultPeers string) Lineup {
	list := flag.String("peers", defaultPeers, `what to measure; ratios are the first divided by each other
  capstan, capstan-tls      the working tree, open or with dev up --secure
  capstan-pod               with TLS, a volume's key and the options of the CSI driver's mounts
  capstan-squash            with TLS and a key that squashes root
  capstan-encrypted         with TLS and encryption at rest
  capstan-ec, capstan-zstd  the same with a 4+2 or a compressed pool; capstan-ec-zstd has both
  ceph, moosefs, loopback   see bench/peers
  ceph-ec, ceph-zstd        Ceph with a 4+2 or a compressed pool
  local                     the local disk
  PATH or REVISION          another capstan binary, or a git revision to build
`)
	rounds := Count("rounds", 3, "runs of each peer, each on a new cluster, in an order that reverses every round")
	dir := flag.String("out", "/var/tmp/capstan-compare", "`directory` for the clusters, the raw results and table.md")
	Parse()
	l := Lineup{strings.Fields(*list), Get(filepath.Abs(*dir)), *rounds}
	if len(l.Names) == 0 {
		Failf("-peers is empty")
	}
	if os.Getenv(inNamespace) == "" { // builds may download modules, so they come first
		if os.Getuid() != 0 {
			Failf("needs root, for mounts, a network namespace and a control group")
		}
		if _, err := os.Stat(l.Out + "/running"); err == nil {
			Failf("%s/running exists: another run uses it, or was killed; choose another -out", l.Out)
		}
		Must(os.MkdirAll(l.Out, 0o755))
		for i, name := range l.Names {
			buildPeer(name, l.File(i, ".bin"))
			l.open(i)
			Must(os.WriteFile(l.File(i, ".json"), nil, 0o644))
		}
		args := append([]string{"unshare", "--net", Get(os.Executable())}, os.Args[1:]...)
		Must(syscall.Exec(Get(exec.LookPath("unshare")), args, append(os.Environ(), inNamespace+"=1")))
	}
	Run("ip", "link", "set", "lo", "up")
	return l
}

// File names a file of peer i: ".bin" is its program, and ".json" starts empty for its results.
func (l Lineup) File(i int, suffix string) string { return fmt.Sprint(l.Out, "/peer", i, suffix) }

// Has reports whether one of these peers takes part.
func (l Lineup) Has(peers ...string) bool {
	return slices.ContainsFunc(l.Names, func(name string) bool { return slices.Contains(peers, name) })
}

// Alternate calls run for each peer once in every round, in a Scope of its own.
func (l Lineup) Alternate(run func(i int, p Peer)) {
	began := time.Now()
	for round := range l.rounds {
		for i := range l.Names {
			if round%2 == 1 {
				i = len(l.Names) - 1 - i
			}
			fmt.Fprintf(os.Stderr, "%.0f s: round %d of %d: %s\n", time.Since(began).Seconds(), round+1, l.rounds, l.Names[i])
			Scope(func() { run(i, l.open(i)) })
		}
	}
	fmt.Fprintf(os.Stderr, "%.0f s: writing %s/table.md\n", time.Since(began).Seconds(), l.Out)
}

// Report sends what write prints to standard output and to table.md.
func (l Lineup) Report(write func(io.Writer) error) {
	page := Get(os.Create(l.Out + "/table.md"))
	Must(errors.Join(write(io.MultiWriter(page, os.Stdout)), page.Close()))
}

func (l Lineup) open(i int) Peer {
	Must(errors.Join(os.Setenv("PEER", l.Names[i]), os.Setenv("BINARY", l.File(i, ".bin"))))
	return NewPeer(scriptOf(l.Names[i]), l.Out+"/running")
}

func buildPeer(peer, binary string) {
	Must(os.RemoveAll(binary))
	switch info, err := os.Stat(peer); {
	case peer == "loopback":
		Build(Source(), Loopback, binary)
	case scriptOf(peer) != "capstan":
	case slices.Contains(namedPeers, peer):
		Build(Source(), "./cmd/capstan", binary)
	case err == nil && info.Mode().IsRegular():
		Run("cp", "--", peer, binary)
	default:
		if _, err := Try("git", "-C", Source(), "cat-file", "-e", peer+"^{commit}"); err != nil {
			Failf("%s is not %s, a file or a git revision", peer, strings.Join(namedPeers, ", "))
		}
		tree := binary + ".source" // a fixed path, so that the next run finds the build cached
		Must(os.RemoveAll(tree))
		Checkout(peer, tree)
		Run("go", "build", "-C", tree, "-buildvcs=false", "-o", binary, "./cmd/capstan")
		Must(os.RemoveAll(tree))
	}
}
