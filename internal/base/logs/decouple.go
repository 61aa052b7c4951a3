package logs

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"
)

// flushLimit is how long a blocked log delays the exit of its process.
const flushLimit = 2 * time.Second

// queues has the *queue of each decoupled *os.File.
var queues sync.Map

// Decouple keeps a full, blocked or closed log from stopping a long-running process. It affects later
// calls of New and Printf. The process must call Flush before it exits.
func Decouple(f *os.File) {
	signal.Notify(make(chan os.Signal, 1), unix.SIGPIPE) // children would inherit signal.Ignore
	format := formatOf(f)
	queues.LoadOrStore(f, &queue{out: f, notice: func(dropped int) []byte {
		var line bytes.Buffer
		log := zerolog.New(format(&line))
		log.Warn().Timestamp().Int("dropped", dropped).Msg("the log was full or blocked, and lines were dropped")
		return line.Bytes()
	}})
}

// output returns the queue of f if it is decoupled, and otherwise f.
func output(f *os.File) io.Writer {
	if q, ok := queues.Load(f); ok {
		return q.(*queue)
	}
	return f
}

// Printf writes a line to standard error, behind any that are queued.
func Printf(format string, args ...any) {
	_, _ = fmt.Fprintf(output(os.Stderr), format, args...) // there is nowhere to report a failure
}

// Flush gives the lines that are still queued a last chance.
func Flush() {
	for _, q := range queues.Range {
		q.(*queue).flush(flushLimit)
	}
}
