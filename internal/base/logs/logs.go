// Package logs sets up the log of a process: its format, the folding of repeated errors, a queue
// for when the output is blocked, and reopening after rotation.
package logs

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// New returns a logger that writes plain lines to a terminal and JSON elsewhere.
func New(level string, w io.Writer) (zerolog.Logger, error) {
	l, err := zerolog.ParseLevel(level)
	if err != nil {
		return zerolog.Nop(), fmt.Errorf("log_level: %w", err)
	}
	if f, ok := w.(*os.File); ok {
		w = formatOf(f)(output(f))
	}
	return zerolog.New(newFolder(w)).Level(l).With().Timestamp().Logger(), nil
}

// formatOf returns what turns JSON lines into the format for f.
func formatOf(f *os.File) func(io.Writer) io.Writer {
	switch fi, err := f.Stat(); {
	case err == nil && fi.Mode()&os.ModeCharDevice != 0:
		return console
	case isJournal(f):
		return func(w io.Writer) io.Writer { return prefixed{w} }
	case copiesWarnings.Load():
		return func(w io.Writer) io.Writer { return warningsToJournal{w} }
	}
	return func(w io.Writer) io.Writer { return w }
}

// console formats for a terminal. ConsoleWriter quotes fields itself, but not the message.
func console(w io.Writer) io.Writer {
	return zerolog.ConsoleWriter{Out: w, TimeFormat: time.TimeOnly, FormatPrepare: func(fields map[string]any) error {
		if text, ok := fields[zerolog.MessageFieldName].(string); ok {
			fields[zerolog.MessageFieldName] = printable.Escape(text)
		}
		return nil
	}}
}
