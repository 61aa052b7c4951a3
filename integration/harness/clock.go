package harness

import (
	"debug/buildinfo"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"
)

// HasWrongClock reports whether Binary follows SetClock. See package wrongclock.
func HasWrongClock(t testing.TB) bool {
	t.Helper()
	info, err := buildinfo.ReadFile(Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	return runtime.GOARCH == "amd64" && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && strings.Contains(s.Value, "wrongclock")
	})
}

func (h *Node) clockFile() string { return filepath.Join(h.Dir, "clock") }

// SetClock steps the wall clock of the host's capstan processes to the true time plus an offset.
func (h *Node) SetClock(offset time.Duration) {
	f, err := os.OpenFile(h.clockFile(), os.O_WRONLY|os.O_CREATE, 0o644) // processes have it mapped
	h.lan.check(err)
	h.lan.check(errors.Join(binary.Write(f, binary.NativeEndian, int64(offset/time.Second)), f.Close()))
}
