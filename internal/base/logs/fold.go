package logs

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/rs/zerolog"
)

const (
	foldWindow = 10 * time.Second
	maxFolded  = 1024 // distinct lines that are tracked; further ones are written unfolded
)

// incidental matches what may differ between repeats: times, and the source ports of connections.
var incidental = regexp.MustCompile(`"time":"[^"]*"|"(ms|wait)":[\d.]+|:\d+->`)

// remotePort matches the port of an accepted connection, which is new on each attempt.
var remotePort = regexp.MustCompile(`("from":"[^"]*|->[^ "]*):\d+`)

// folder writes the first occurrence of a warning or error at once. While it repeats, the folder
// writes one line for each foldWindow, with the count in the field "repeated".
type folder struct {
	out  io.Writer
	mu   sync.Mutex
	seen map[string]*repeats
}

type repeats struct {
	count int
	last  []byte
}

func newFolder(out io.Writer) *folder { return &folder{out: out, seen: map[string]*repeats{}} }

func (f *folder) Write(line []byte) (int, error) { return f.WriteLevel(zerolog.NoLevel, line) }

// WriteLevel implements zerolog.LevelWriter. Audit lines are never folded.
func (f *folder) WriteLevel(level zerolog.Level, line []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if level != zerolog.WarnLevel && level != zerolog.ErrorLevel || bytes.Contains(line, []byte(`"audit`)) {
		return f.out.Write(line)
	}
	key := string(incidental.ReplaceAll(remotePort.ReplaceAll(line, []byte("$1")), nil))
	if r := f.seen[key]; r != nil {
		r.count++
		r.last = append(r.last[:0], line...)
		return len(line), nil
	}
	if len(f.seen) < maxFolded {
		f.beginWindow(key)
	}
	return f.out.Write(line)
}

func (f *folder) beginWindow(key string) {
	r := &repeats{}
	f.seen[key] = r
	time.AfterFunc(foldWindow, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if r.count == 0 {
			delete(f.seen, key)
			return
		}
		f.beginWindow(key)
		if _, err := fmt.Fprintf(f.out, "%s,\"repeated\":%d}\n", bytes.TrimSuffix(r.last, []byte("}\n")), r.count); err != nil {
			fmt.Fprintln(os.Stderr, "write log:", err)
		}
	})
}
