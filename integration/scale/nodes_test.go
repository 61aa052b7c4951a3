package scale

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/capstanfs"
	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/logs"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/wire"
)

// rackVariable makes the test binary a rack of nodes. It holds the number of the first node, and
// their count.
const rackVariable = "CAPSTAN_SCALE_RACK"

// The files of a job. With four ranks, each of the first three directories has its own rank.
const (
	softwareDir    = "/software"
	outputDir      = "/output"
	checkpointDir  = "/checkpoints"
	limitedDir     = outputDir + "/limited"
	checkpointFile = checkpointDir + "/state"
	lockFile       = checkpointDir + "/lock"
	softwareFiles  = 5
)

func softwareFile(i int) string { return fmt.Sprint(softwareDir, "/lib", i) }

// A node is one session of the Go library.
type node struct {
	number     int
	fs         *capstanfs.FS
	checkpoint *capstanfs.File
	locker     *vfs.Session // takes the place of fs, which has no call for locks
}

// nodeSteps are what all nodes do at once. The row names them on a rack's standard input.
var nodeSteps = map[string]func(*node) error{
	"connect": func(n *node) (err error) {
		n.fs, err = capstanfs.Connect(context.Background(), capstanfs.Options{})
		return err
	},
	"read":   (*node).readSoftware,
	"create": func(n *node) error { return n.fs.WriteFile(fmt.Sprint(outputDir, "/", n.number), nil, 0o644) },
	"stat": func(n *node) error {
		_, err := n.fs.Stat(fmt.Sprint(outputDir, "/", n.number))
		return err
	},
	"open": func(n *node) (err error) {
		n.checkpoint, err = n.fs.OpenFile(checkpointFile, os.O_CREATE|os.O_WRONLY, 0o644)
		return err
	},
	"write": func(n *node) error {
		_, err := n.checkpoint.WriteAt(make([]byte, 16<<10), int64(n.number)<<22)
		return err
	},
	"close": func(n *node) error { return errors.Join(n.checkpoint.Sync(), n.checkpoint.Close()) },
	"size": func(n *node) error {
		_, err := n.fs.Stat(checkpointFile)
		return err
	},
	"exceed":         (*node).exceedQuota,
	"end":            func(n *node) error { return n.fs.Close(context.Background()) },
	"connect-locker": (*node).connectLocker,
	"lock":           (*node).takeTurn,
	"end-locker":     func(n *node) error { return n.locker.Close(context.Background()) },
}

func (n *node) readSoftware() error {
	entries, err := n.fs.ReadDir(softwareDir)
	if err != nil {
		return err
	}
	for i := range entries {
		if _, err := n.fs.ReadFile(softwareFile(i)); err != nil {
			return err
		}
	}
	return nil
}

// exceedQuota creates files until the directory's quota refuses.
func (n *node) exceedQuota() error {
	for i := 0; ; i++ {
		err := n.fs.WriteFile(fmt.Sprint(limitedDir, "/", n.number, ".", i), nil, 0o644)
		if errors.Is(err, syscall.EDQUOT) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (n *node) connectLocker() error {
	c, err := conf.Load(conf.Find(""))
	if err != nil {
		return err
	}
	log, err := logs.New("warn", io.Discard)
	if err != nil {
		return err
	}
	env, err := connect.NewEnv(c, log)
	if err != nil {
		return err
	}
	n.locker, err = vfs.Connect(context.Background(), env, "locker", "")
	return err
}

// takeTurn waits for the exclusive lock on one file, and releases the lock.
func (n *node) takeTurn() error {
	return n.locker.Do("flock", func(c *vfs.Call) error {
		file, err := c.Resolve(lockFile, true)
		if err != nil {
			return err
		}
		f, err := c.Client.Open(c.K, file.Ino, syscall.O_RDONLY, false)
		if err != nil {
			return err
		}
		defer c.Client.Release(f)
		defer c.Client.UnlockOwner(f, 1, true)
		return c.Client.Setlk(c.K, f, wire.FileLock{Type: wire.LockWrite, Flock: true, Owner: 1, End: client.EndOfFile, Wait: true})
	})
}

// runRack follows its input, and prints a line after each step.
func runRack(which string) error {
	var first, count int
	if _, err := fmt.Sscan(which, &first, &count); err != nil {
		return fmt.Errorf("%s: %w", rackVariable, err)
	}
	nodes := make([]*node, count)
	for i := range nodes {
		nodes[i] = &node{number: first + i}
	}
	input := bufio.NewScanner(os.Stdin)
	for input.Scan() {
		var group errgroup.Group
		step := input.Text()
		if step == "connect" || step == "connect-locker" {
			group.SetLimit(4) // all handshakes of a site at once would time out on one host's cores
		}
		for _, n := range nodes {
			group.Go(func() error { return nodeSteps[step](n) })
		}
		if err := group.Wait(); err != nil {
			return fmt.Errorf("%s: %w", step, err)
		}
		fmt.Println("done")
	}
	return input.Err()
}

// A rack is a process that runs runRack.
type rack struct {
	process *os.Process
	steps   io.Writer
	answers *bufio.Reader
}

func startRack(t *testing.T, c *harness.Cluster, first, count int) rack {
	self, err := os.Executable()
	must(t, err)
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), "CAPSTAN_CONF="+c.Conf(), fmt.Sprintf("%s=%d %d", rackVariable, first, count))
	cmd.Stderr = os.Stderr
	steps, err := cmd.StdinPipe()
	must(t, err)
	answers, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		if err := cmd.Wait(); cmd.ProcessState == nil || cmd.ProcessState.Exited() { // the test's end kills it
			t.Errorf("the rack of node %d has ended by itself: %v", first, err)
		}
	})
	return rack{cmd.Process, steps, bufio.NewReader(answers)}
}
