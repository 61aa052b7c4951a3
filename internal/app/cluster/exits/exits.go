// Package exits tells the monitors that the process of an OSD or MDS has ended, so that nobody waits
// for its leases. For an OSD it also tells them why (reason.go).
//
// A daemon records its instance in its data directory, which it keeps locked while it runs. Whoever
// gets that lock has proof that the instance is gone. A broken or refused connection is no proof:
// a firewall causes the same.
package exits

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/wire"
)

// File names the instance that runs on a data directory, or that did not stop cleanly.
const File = "running.json"

// timeout is about when the monitors notice the silence by themselves.
const timeout = 3 * time.Second

const format = 1

type record struct {
	Format   int           `json:"format"`
	Instance wire.Instance `json:"instance"`
	Lock     string        `json:"lock"`
}

// lockOf identifies the lock on dir. That of a copy, or of another host, proves nothing.
func lockOf(dir string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return "", fmt.Errorf("stat %s: %w", dir, err)
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return fmt.Sprintf("%s/%d/%d", strings.TrimSpace(string(boot)), st.Dev, st.Ino), err
}

// Record notes that i runs on d. The file is not synced, since it means nothing after a reboot.
func Record(d *datadir.Dir, i wire.Instance) error {
	lock, err := lockOf(d.Path)
	if err != nil {
		return err
	}
	b, err := json.Marshal(record{format, i, lock})
	if err != nil {
		return err
	}
	return os.WriteFile(d.File(File), b, 0o644)
}

// Forget removes the record after a clean stop.
func Forget(d *datadir.Dir) error {
	if err := os.Remove(d.File(File)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// ended returns the instance that has died on dir, or zero. The caller holds the lock.
func ended(dir string) (wire.Instance, error) {
	path := filepath.Join(dir, File)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(b) == 0 { // empty after a power failure
		return wire.Instance{}, nil
	}
	var r record
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err == nil && r.Format != format {
		err = fmt.Errorf("it has format %d, and this program reads format %d", r.Format, format)
	}
	if err != nil {
		return wire.Instance{}, fmt.Errorf("read %s: %w", path, err)
	}
	if lock, err := lockOf(dir); err != nil || lock != r.Lock {
		return wire.Instance{}, err
	}
	return r.Instance, nil
}

// Report tells the monitors if a daemon has died on dir. It fails if one runs there.
func Report(e *connect.Env, dir string) error {
	if _, err := os.Stat(filepath.Join(dir, File)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	lock, err := datadir.Lock(dir)
	if err != nil {
		return err
	}
	i, err := ended(dir)
	cause := causeOfDeath(dir)
	if err := errors.Join(err, lock.Close()); err != nil {
		return err
	}
	return tell(e, i, cause)
}

// ReportPredecessor is Report for the next daemon on d.
func ReportPredecessor(e *connect.Env, d *datadir.Dir) error {
	i, err := ended(d.Path)
	if err != nil {
		return err
	}
	return tell(e, i, causeOfDeath(d.Path))
}

func tell(e *connect.Env, i wire.Instance, cause string) error {
	if i.IsZero() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := call(ctx, e, &wire.DaemonEnded{Instance: i}); err != nil {
		return fmt.Errorf("report the end of %v: %w", i, err)
	}
	e.Log.Info().Stringer("instance", i).Msg("reported as ended")
	if i.Kind == wire.KindOSD {
		Note(e, &wire.OSDNote{ID: wire.OSDID(i.Num), Instance: i, Reason: cause})
	}
	return nil
}

func call(ctx context.Context, e *connect.Env, m wire.Message) error {
	mons, err := e.DialMonitors(ctx)
	if err != nil {
		return err
	}
	defer mons.Close()
	reply, err := mons.Call(ctx, m)
	if r, ok := reply.(*wire.MonReply); err == nil && (!ok || r.Errno != 0) {
		return fmt.Errorf("the monitors answered %+v", reply)
	}
	return err
}
