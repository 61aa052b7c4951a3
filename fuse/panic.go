package fuse

import (
	"fmt"
	"runtime/debug"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/rs/zerolog"
)

// logPanics returns opt with a handler that logs a panic as an error and fails the request.
func logPanics(opt fuse.MountOptions, log zerolog.Logger) *fuse.MountOptions {
	opt.PanicHandler = func(value any) fuse.Status {
		log.Error().Str("panic", fmt.Sprint(value)).Bytes("stack", debug.Stack()).
			Msg("panic in a FUSE handler; the request fails with EIO")
		return fuse.EIO
	}
	return &opt
}
