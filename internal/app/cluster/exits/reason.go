package exits

import (
	"bufio"
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/wire"
)

// CrashFile has the stack trace of the last process on a data directory, if that crashed.
const CrashFile = "crash.txt"

// noteTimeout is short because an OSD that stops waits for it if there are no monitors.
const noteTimeout = time.Second

// RecordCrashes makes the runtime copy this process's last words to CrashFile in dir.
func RecordCrashes(dir string) error {
	f, err := os.Create(filepath.Join(dir, CrashFile))
	if err != nil {
		return err
	}
	return errors.Join(debug.SetCrashOutput(f, debug.CrashOptions{}), f.Close())
}

// causeOfDeath explains the end of a process that neither stopped nor reported a failure.
func causeOfDeath(dir string) string {
	path := filepath.Join(dir, CrashFile)
	f, err := os.Open(path)
	if err != nil {
		return "its process was killed or crashed"
	}
	defer func() { _ = f.Close() }()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if line := lines.Text(); strings.HasPrefix(line, "goroutine ") {
			return "it crashed (see " + path + ")" // the runtime's own errors begin with the trace
		} else if line != "" {
			return "it crashed (see " + path + "): " + line
		}
	}
	return "its process was killed, perhaps for lack of memory"
}

// Note tells the monitors where an OSD runs or why it does not. A failure only makes health say
// less, so it is logged.
func Note(e *connect.Env, note *wire.OSDNote) {
	ctx, cancel := context.WithTimeout(context.Background(), noteTimeout)
	defer cancel()
	if err := call(ctx, e, note); err != nil {
		e.Log.Info().Err(err).Str("reason", note.Reason).Msgf("the monitors have no note of osd.%d", note.ID)
	}
}

// NoteUntil is Note with further attempts, for the device of an OSD that has started. The monitors of a
// growing cluster may be electing a leader.
func NoteUntil(stopped <-chan struct{}, e *connect.Env, note *wire.OSDNote) {
	const attempts, pause = 5, 5 * time.Second
	for range attempts - 1 {
		ctx, cancel := context.WithTimeout(context.Background(), noteTimeout)
		err := call(ctx, e, note)
		cancel()
		if err == nil {
			return
		}
		select {
		case <-stopped:
			return
		case <-time.After(pause):
		}
	}
	Note(e, note)
}
