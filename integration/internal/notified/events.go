// Package notified has the users of inotify that tests need: a reader of events, and a copy of a tree that
// is updated only on events.
package notified

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

var kinds = []struct {
	bit  uint32
	name string
}{
	{unix.IN_CREATE, "create"}, {unix.IN_MODIFY, "modify"}, {unix.IN_ATTRIB, "attrib"}, {unix.IN_CLOSE_WRITE, "close"},
	{unix.IN_MOVED_FROM, "from"}, {unix.IN_MOVED_TO, "to"}, {unix.IN_DELETE, "delete"},
	{unix.IN_DELETE_SELF, "delete-self"}, {unix.IN_MOVE_SELF, "move-self"}, {unix.IN_IGNORED, "ignored"},
	{unix.IN_Q_OVERFLOW, "overflow"},
}

// Event is one of inotify.
type Event struct {
	Watch        int
	Mask, Cookie uint32
	Name         string
}

// String returns the kind and the name, with a slash after that of a directory.
func (e Event) String() (text string) {
	for _, kind := range kinds {
		if e.Mask&kind.bit != 0 {
			text = kind.name + " " + e.Name
		}
	}
	if e.Mask&unix.IN_ISDIR != 0 {
		text += "/"
	}
	return strings.TrimSpace(text)
}

// Watcher is an inotify instance.
type Watcher struct {
	fd    int
	file  *os.File
	ended chan error
}

// NewWatcher calls handle for each event, on one goroutine.
func NewWatcher(handle func(Event)) (*Watcher, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, err
	}
	w := &Watcher{fd: fd, file: os.NewFile(uintptr(fd), "inotify"), ended: make(chan error, 1)}
	go func() { w.ended <- w.read(handle) }()
	return w, nil
}

// Add watches a path for all changes.
func (w *Watcher) Add(path string) (int, error) {
	const reads = unix.IN_ACCESS | unix.IN_OPEN | unix.IN_CLOSE_NOWRITE
	return unix.InotifyAddWatch(w.fd, path, unix.IN_ALL_EVENTS&^reads|unix.IN_DONT_FOLLOW)
}

// Close returns when handle no longer runs.
func (w *Watcher) Close() error { return errors.Join(w.file.Close(), <-w.ended) }

func (w *Watcher) read(handle func(Event)) error {
	buf, word := make([]byte, 64<<10), binary.NativeEndian.Uint32
	for {
		n, err := w.file.Read(buf)
		if errors.Is(err, os.ErrClosed) {
			return nil
		} else if err != nil {
			return err
		}
		for b := buf[:n]; len(b) > 0; {
			end := unix.SizeofInotifyEvent + word(b[12:])
			name := bytes.TrimRight(b[unix.SizeofInotifyEvent:end], "\x00")
			handle(Event{Watch: int(int32(word(b))), Mask: word(b[4:]), Cookie: word(b[8:]), Name: string(name)})
			b = b[end:]
		}
	}
}
