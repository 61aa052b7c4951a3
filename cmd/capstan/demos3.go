package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/s3/serving"
)

const demoBucket = "demo"

// demoGateway is the S3 gateway of a demo, a child process.
type demoGateway struct {
	dir   string // private: whoever reaches its socket is root in the cluster
	relay net.Listener
	child *exec.Cmd
}

// start serves the directory demoBucket of the mount, and returns what to tell the user. stop must follow.
func (g *demoGateway) start(ctx context.Context, env *connect.Env, mnt, listen, logPath string) (string, error) {
	program, err := serving.Program()
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(filepath.Join(mnt, demoBucket), 0o755); err != nil {
		return "", err
	}
	var key registry.Key
	err = withRegistry(ctx, env, func(r *registry.Registry) error {
		if _, err := r.AddBucket(demoBucket, "/"+demoBucket); err != nil {
			return err
		}
		key, err = demoKey(r)
		return err
	})
	if err != nil {
		return "", err
	}
	if err := g.startRelay(ctx, env); err != nil {
		return "", err
	}
	url, err := g.startChild(program, listen, logPath)
	return fmt.Sprintf("\nS3 shows %s as the bucket %s:\n\n%s\nexport AWS_ENDPOINT_URL=%s AWS_REGION=us-east-1\naws --endpoint-url %[4]s s3 ls s3://%[2]s\n",
		filepath.Join(mnt, demoBucket), demoBucket, s3KeyText(key), url), err
}

// demoKey is the same in every run.
func demoKey(r *registry.Registry) (registry.Key, error) {
	user := registry.User{Name: "demo", UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}
	keys, err := r.Keys()
	if err != nil {
		return registry.Key{}, err
	}
	if i := slices.IndexFunc(keys, func(k registry.Key) bool { return k.UID == user.UID }); i >= 0 {
		return r.Key(keys[i].ID)
	}
	return r.CreateKey(user)
}

func (g *demoGateway) startRelay(ctx context.Context, env *connect.Env) (err error) {
	if g.dir, err = os.MkdirTemp("", "capstan-demo"); err != nil {
		return err
	}
	settings := fmt.Sprintf("cluster = %q\nmon_addrs = [%q]\n", env.Conf.Cluster.String(), env.Conf.MonAddrs[0])
	if err := os.WriteFile(filepath.Join(g.dir, "capstan.conf"), []byte(settings), 0o600); err != nil {
		return err
	}
	if g.relay, err = net.Listen("unix", filepath.Join(g.dir, "relay")); err != nil {
		return err
	}
	go func() { // it outlives ctx, since the gateway closes its session after Ctrl-C
		if err := serving.Relay(context.WithoutCancel(ctx), g.relay, env.Net); err != nil {
			env.Log.Error().Err(err).Msg("the S3 gateway cannot reach the cluster")
		}
	}()
	return nil
}

func (g *demoGateway) startChild(program, listen, logPath string) (url string, err error) {
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	ready, theirs, err := os.Pipe()
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, ready.Close()) }()
	child := exec.Command(program, "--conf", filepath.Join(g.dir, "capstan.conf"), "--listen", listen)
	child.Env = append(proc.Environ(), serving.RelayEnv+"="+g.relay.Addr().String(), "CAPSTAN_READY_FD=3")
	child.Stderr, child.ExtraFiles = log, []*os.File{theirs}
	child.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := errors.Join(child.Start(), theirs.Close()); err != nil {
		return "", err
	}
	g.child = child
	line, err := bufio.NewReader(ready).ReadString('\n')
	outcome, detail, _ := strings.Cut(strings.TrimSpace(line), " ")
	if outcome != "ready" {
		return "", errors.Join(fmt.Errorf("the S3 gateway did not start: %s", detail), err)
	}
	return detail, nil
}

// stop does nothing if start was not called.
func (g *demoGateway) stop() (err error) {
	if g.child != nil {
		err = errors.Join(g.child.Process.Signal(syscall.SIGTERM), g.child.Wait())
	}
	if g.relay != nil {
		err = errors.Join(err, g.relay.Close())
	}
	if g.dir != "" {
		err = errors.Join(err, os.RemoveAll(g.dir))
	}
	return err
}
