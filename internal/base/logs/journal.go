package logs

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// systemd's journal knows a line's priority only from a prefix or a field, so `journalctl -p` needs those.

const (
	journalSocket = "/run/systemd/journal/socket"

	priorityWarning = 4
	priorityInfo    = 6
)

var priorities = map[string]int{"panic": 2, "fatal": 2, "error": 3, "warn": priorityWarning, "debug": 7, "trace": 7}

var copiesWarnings atomic.Bool

// priorityOf returns that of syslog(3) for a line of JSON.
func priorityOf(line []byte) int {
	_, rest, _ := bytes.Cut(line, []byte(`"level":"`))
	level, _, _ := bytes.Cut(rest, []byte(`"`))
	if priority, known := priorities[string(level)]; known {
		return priority
	}
	return priorityInfo
}

// isJournal reports whether systemd has connected a file to the journal.
func isJournal(f *os.File) bool {
	var st unix.Stat_t
	stream := os.Getenv("JOURNAL_STREAM")
	return stream != "" && unix.Fstat(int(f.Fd()), &st) == nil && stream == fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}

// prefixed writes each line behind its priority, which the journal removes.
type prefixed struct{ out io.Writer }

func (p prefixed) Write(line []byte) (int, error) {
	if _, err := p.out.Write(slices.Concat(fmt.Appendf(nil, "<%d>", priorityOf(line)), line)); err != nil {
		return 0, err
	}
	return len(line), nil
}

// warningsToJournal writes to a log file, and repeats its warnings and errors in the journal.
type warningsToJournal struct{ out io.Writer }

func (w warningsToJournal) Write(line []byte) (int, error) {
	if priority := priorityOf(line); priority <= priorityWarning {
		_ = sendToJournal(priority, bytes.TrimSpace(line)) // the file has the line, and nothing may wait for the journal
	}
	return w.out.Write(line)
}

func sendToJournal(priority int, message []byte) error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }() // the datagram is sent or refused by then
	entry := fmt.Appendf(nil, "PRIORITY=%d\nSYSLOG_IDENTIFIER=capstan\nMESSAGE=%s\n", priority, message)
	return unix.Sendto(fd, entry, 0, &unix.SockaddrUnix{Name: journalSocket})
}

// CopyWarningsToJournal is for a mount, whose log is a file. It affects later calls of New.
func CopyWarningsToJournal() { copiesWarnings.Store(true) }
