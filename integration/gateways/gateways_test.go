package gateways

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"

	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The test makes the same system calls on the plain mount and, through an agent, in the guest.
const (
	agentArg = "agent"
	userID   = 2000 // makes all calls but mount and umount
)

func serveAgent(port string) error {
	conn, err := os.OpenFile(port, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return sys.Kernel{User: userID}.Serve(conn)
}

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == agentArg {
		if err := serveAgent(os.Args[2]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	leash.Main(m)
}

func TestGateways(t *testing.T) {
	kernel := os.Getenv("CAPSTAN_GUEST_KERNEL")
	if kernel == "" {
		t.Skip("make gateway-test")
	}
	s := newSite(t, kernel)
	t.Run("data", func(t *testing.T) { s.eachPair(t, testData) })
	t.Run("locks", func(t *testing.T) { s.eachPair(t, testLocks) })
	t.Run("flock", s.testFlock)
	t.Run("permissions", s.testPermissions)
	t.Run("quota", s.testQuota)
	t.Run("sharemodes", s.testShareModes)
	t.Run("tools", s.testTools)
	t.Run("versions", s.testPreviousVersions)
	t.Run("restart", s.testRestart)
	t.Run("failover", s.testFailover)
}

// eachPair runs a test in both directions between each protocol and the plain mount, and between
// the two gateways.
func (s *site) eachPair(t *testing.T, test func(t *testing.T, a, b client)) {
	one, two := s.gateways[0].IP, s.gateways[1].IP
	nfs1, nfs2 := s.guest.nfs(t, "nfs1", one), s.guest.nfs(t, "nfs2", two)
	smb1, smb2 := s.guest.smb(t, "smb1", one), s.guest.smb(t, "smb2", two)
	for _, pair := range [][2]mount{
		{nfs1, s.plain}, {s.plain, nfs1}, {smb1, s.plain}, {s.plain, smb1},
		{nfs1, nfs2}, {smb1, smb2}, {nfs1, smb1}, {smb1, nfs2},
	} {
		t.Run(pair[0].name+"-"+pair[1].name, func(t *testing.T) {
			a, b := meet(t, pair[0], pair[1])
			test(t, a, b)
		})
	}
}

// directories numbers those that meet makes.
var directories atomic.Int32

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await repeats a command until it succeeds, and returns its output.
func await(t *testing.T, what string, command func() (string, error)) (out string) {
	t.Helper()
	testkit.Await(t, what, func() (err error) {
		if out, err = command(); err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	return out
}
