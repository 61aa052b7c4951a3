package fuse

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// raiseReadAhead lets the kernel read this mount's files in the largest requests. INIT can only lower its
// default of 128 KiB, so this must follow INIT. It needs root and a writable /sys.
func (s *Server) raiseReadAhead() {
	setting := fmt.Sprintf("/sys/class/bdi/%d:%d/read_ahead_kb", unix.Major(s.point.dev), unix.Minor(s.point.dev))
	if err := os.WriteFile(setting, []byte(strconv.Itoa(maxWrite>>10)), 0); err != nil {
		s.log.Debug().Err(err).Msg("the kernel keeps its default read-ahead")
	}
}
