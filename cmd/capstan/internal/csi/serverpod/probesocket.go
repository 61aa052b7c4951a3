package serverpod

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"time"

	"github.com/rs/zerolog"
)

// A probe is a new process every few seconds, which would have to fetch and visit all PGs. So it asks the
// pod's process, which follows the maps anyway and judges at that moment.

// probeLimit lets a judgement end before kubelet gives the probe up, after 15 s.
const probeLimit = 14 * time.Second

func probeSocket(statePath string) string { return statePath + ".sock" }

// probeAnswer is all that is said on a connection to the socket.
type probeAnswer struct {
	Unready string `json:"unready"` // the reason; empty: the server is ready
}

// answerProbes answers one probe at a time with the result of check, until ctx ends.
func answerProbes(ctx context.Context, socket string, check func(context.Context) error, log zerolog.Logger) error {
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) { // a crashed process has left it
		return err
	}
	l, err := new(net.ListenConfig).Listen(ctx, "unix", socket)
	if err != nil {
		return err
	}
	closeListener := func() {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			log.Warn().Err(err).Msg("cannot close the socket of the readiness probe")
		}
	}
	defer closeListener()
	defer context.AfterFunc(ctx, closeListener)()
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil && err != nil {
			return nil
		} else if err != nil {
			return err
		}
		var answer probeAnswer
		limited, cancel := context.WithTimeout(ctx, probeLimit)
		if err := check(limited); err != nil {
			answer.Unready = err.Error()
		}
		cancel()
		if err := errors.Join(json.NewEncoder(conn).Encode(answer), conn.Close()); err != nil {
			log.Debug().Err(err).Msg("a readiness probe has left without its answer")
		}
	}
}

// askPod returns the verdict of the pod's process. It reports false if no process listens.
func askPod(ctx context.Context, socket string) (asked bool, verdict error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return false, err
	}
	hangUp := func() { _ = conn.Close() } // nothing was written that could be lost
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	var answer probeAnswer
	if err := json.NewDecoder(conn).Decode(&answer); err != nil {
		return true, fmt.Errorf("the pod's server does not answer: %w", err)
	}
	if answer.Unready != "" {
		return true, errors.New(answer.Unready)
	}
	return true, nil
}
