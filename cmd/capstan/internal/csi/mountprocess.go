package csi

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	mountutils "k8s.io/mount-utils"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/shell/admin"
)

const (
	flushTimeout = localmount.SyncTimeout / 2
	exitTimeout  = 5 * time.Second
	upgradeRetry = 30 * time.Second
)

// ensureMounted starts a volume's mount process, unless a working one is there.
func (n *node) ensureMounted(ctx context.Context, r *record, want capability, publishContext map[string]string) error {
	_, err := n.probe(ctx, r.Staging)
	if err == nil {
		return nil
	}
	if !beyondRecovery(err) {
		return fmt.Errorf("volume %s: %w", r.id, err)
	}
	config, err := n.config(ctx, r.id, want, publishContext, errors.Is(err, unix.EACCES))
	if err != nil {
		return err
	}
	at, err := n.place(ctx, r.id, publishContext)
	if err != nil {
		return err
	}
	if err := unmount(r.Staging); err != nil {
		return err
	}
	if err := os.MkdirAll(r.Staging, 0o750); err != nil {
		return err
	}
	r.Build = n.host.Build
	r.Options = slices.DeleteFunc(r.Options, func(o string) bool { return o == "ro" }) // from version 0.5.0
	if err := r.saveWithConfig(config); err != nil {
		return err
	}
	options := slices.Concat([]string{"restart", "cache_root_acl"}, r.Options, n.cache.Options(), at.options())
	err = n.runMount(ctx, r, "--conf", r.file(configFile), "--log", r.file("mount.log"), "--subdir", at.path, "-o", strings.Join(options, ","))
	if err != nil {
		return err
	}
	if err := at.checkMounted(r.Staging); err != nil {
		return errors.Join(fmt.Errorf("volume %s: %w", r.id, err), unmount(r.Staging))
	}
	return nil
}

// beyondRecovery reports whether a probe has found no mount, a dead one or a fenced one.
func beyondRecovery(err error) bool {
	return errors.Is(err, errNotMounted) || errors.Is(err, unix.EACCES) ||
		errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED)
}

// config returns a configuration with this node's key for a volume.
func (n *node) config(ctx context.Context, id string, want capability, publishContext map[string]string, fenced bool) (string, error) {
	if n.seal != nil {
		config, err := n.seal.open(publishContext, id, n.id)
		if err != nil {
			return "", err
		}
		return withMonitors(config, n.monitorsFile)
	}
	if fenced {
		nodes, err := n.controller.registry.Nodes(ctx, id)
		if err != nil {
			return "", err
		}
		if !slices.Contains(nodes, n.id) {
			return "", status.Errorf(codes.FailedPrecondition, "node %s is fenced from volume %s until it is attached again", n.id, id)
		}
	}
	if want.oneNode {
		if err := n.controller.registry.CheckFree(ctx, id, n.id); err != nil {
			return "", err
		}
	}
	c, err := n.controller.volumes.Config(ctx, id, n.id)
	if err != nil {
		return "", err
	}
	return c.Text(), nil
}

// runMount runs `capstan mount` for the staging path. The command has its own time limit.
func (n *node) runMount(ctx context.Context, r *record, flags ...string) error {
	lock, err := r.lockCommand(ctx)
	if err != nil {
		return err
	}
	cmd := n.host.Command(append([]string{"mount", r.Staging}, flags...)...)
	cmd.Stdin = lock
	cmd.Env = append(cmd.Env, "CAPSTAN_SESSION_HOST="+sessionHost(r.id, n.id), mount.VolumeEnv+"="+r.id)
	if n.cacheSecret != "" {
		mac := hmac.New(sha256.New, []byte(n.cacheSecret))
		mac.Write([]byte("disk cache of " + r.id))
		cmd.Env = append(cmd.Env, fmt.Sprintf("%s=%x", mount.CacheSecretEnv, mac.Sum(nil)))
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		reason := strings.TrimPrefix(strings.TrimSpace(string(out)), "capstan: ")
		err = fmt.Errorf("mount volume %s: %s (%w)", r.id, reason, err)
	}
	return errors.Join(err, lock.Close())
}

// stopMount unmounts a volume once its data is durable, because the node is fenced next.
func (n *node) stopMount(ctx context.Context, r *record, m *mountutils.MountInfo) error {
	_, err := n.probe(ctx, r.Staging)
	if beyondRecovery(err) {
		return unmount(r.Staging)
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	socket := localmount.ControlSocket(device(m))
	var process struct{ PID int }
	answer, err := admin.Call(ctx, socket, "status", nil)
	if err == nil {
		err = json.Unmarshal(answer, &process)
	}
	if err == nil {
		err = localmount.Flush(ctx, socket)
	}
	if err != nil {
		return fmt.Errorf("volume %s stays mounted until its data is written: %w", r.id, err)
	}
	if err := unmount(r.Staging); err != nil {
		return err
	}
	// Let the process close its session, so that it is not evicted.
	for end := time.Now().Add(exitTimeout); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if _, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", process.PID)); err != nil {
			break
		}
	}
	return nil
}

// upgradeMounts has this program take over the mounts that another build serves, one at a time.
func (n *node) upgradeMounts(ctx context.Context) {
	for {
		ids, err := n.records.ids()
		for _, id := range ids {
			err = errors.Join(err, n.change(ctx, id, func(r *record) error { return n.upgrade(ctx, r) }))
		}
		if err == nil {
			err = n.host.RemoveOtherBuilds()
		}
		if err == nil {
			return
		}
		n.log.Warn().Err(err).Msg("some mounts still run the previous program")
		if !sleep(ctx, upgradeRetry) {
			return
		}
	}
}

func (n *node) upgrade(ctx context.Context, r *record) error {
	if r.Staging == "" { // unstaged meanwhile, or a crash has left a part of the directory
		return r.remove()
	}
	if r.Build == n.host.Build {
		return nil
	}
	if _, err := n.probe(ctx, r.Staging); beyondRecovery(err) {
		return nil
	}
	if err := n.runMount(ctx, r, "--takeover"); err != nil {
		return err
	}
	n.log.Info().Str("volume", r.id).Msg("took over the mount")
	r.Build = n.host.Build
	return r.save()
}
