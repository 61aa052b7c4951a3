package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/admin"
	"github.com/capstan-fs/capstan/internal/adminc"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// MonCommand asks the monitors' leader, in words as a person would say them: "osd", "tree".
func (e *Env) MonCommand(ctx context.Context, words ...string) (json.RawMessage, error) {
	m, err := e.dialMons(ctx, instance(wire.KindTool, 0))
	if err != nil {
		return nil, err
	}
	defer m.Close()
	return monCommand(ctx, m, words...)
}

func monCommand(ctx context.Context, m *monc.Client, words ...string) (json.RawMessage, error) {
	args, err := json.Marshal(words)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	r, err := m.Call(ctx, &wire.MonCommand{Args: args})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(words, " "), err)
	}
	rep, ok := r.(*wire.MonCommandReply)
	switch {
	case !ok:
		return nil, fmt.Errorf("%s: the monitors answered with %v", strings.Join(words, " "), r.WireType())
	case rep.Text != "":
		return nil, &mon.Refused{Errno: rep.Errno, Text: rep.Text}
	case rep.Errno != 0:
		return nil, fmt.Errorf("%s: %w", strings.Join(words, " "), syscall.Errno(rep.Errno))
	}
	return rep.JSON, nil
}

// CallDaemon runs an admin command on a daemon. Name may be a local mountpoint: then its mount is
// asked, and c may be nil.
func CallDaemon(ctx context.Context, c *adminc.Client, name, cmd string, args []string) (json.RawMessage, error) {
	if !strings.Contains(name, "/") {
		return c.Call(ctx, name, cmd, args...)
	}
	path, err := MountControl(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, syncLimit+5*time.Second)
	defer cancel()
	v, err := admin.Call(ctx, path, cmd, args)
	if errors.Is(err, os.ErrPermission) {
		return nil, fmt.Errorf("%s: %s is its owner's alone: ask as that user", name, path)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return v, nil
}

// InodeOf turns what a person says into what a rank's dumps take: a number stays; a path on a
// mount here becomes its inode's number, or its path in the volume when the mount does not
// answer, as may be the very reason for asking; any other path is one in the volume.
func InodeOf(ctx context.Context, c *adminc.Client, what string) (string, error) {
	if n, err := strconv.ParseUint(what, 0, 64); err == nil {
		return wire.Ino(n).String(), nil
	}
	m, err := MountOf(what)
	if err != nil {
		if _, serr := os.Lstat(what); serr == nil && what != "/" && !inVolume(ctx, c, what) {
			return "", fmt.Errorf("%w: give a path on a mount, an inode number (0x1a), or a path in the volume (/d/file)", err)
		}
		return what, nil
	}
	if !m.mayBeOf(clusterID(c)) {
		return "", fmt.Errorf("%s is on a mount of another cluster: name that cluster with --conf", what)
	}
	type answer struct {
		ino uint64
		err error
	}
	ch := make(chan answer, 1)
	go func() {
		var st syscall.Stat_t
		err := syscall.Lstat(what, &st)
		ch <- answer{st.Ino, err}
	}()
	select {
	case a := <-ch:
		if a.err != nil {
			return "", fmt.Errorf("%s: %w", what, a.err)
		}
		return wire.Ino(a.ino).String(), nil
	case <-time.After(2 * time.Second):
		abs, err := filepath.Abs(what)
		if err != nil {
			return "", err
		}
		return "/" + strings.TrimPrefix(strings.TrimPrefix(abs, m.Point), "/"), nil
	}
}

// inVolume reports whether a rank knows the path, which may exist on this host too, like /home.
func inVolume(ctx context.Context, c *adminc.Client, path string) bool {
	_, err := AskInode(ctx, c, "caps", path)
	return filepath.IsAbs(path) && err == nil
}

// oneAsk bounds each question: whoever is stopped must not stop us.
const oneAsk = time.Second

// askInto asks an admin socket, no longer than oneAsk.
func askInto(ctx context.Context, path, cmd string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, oneAsk)
	defer cancel()
	v, err := admin.Call(ctx, path, cmd, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(v, into)
}
