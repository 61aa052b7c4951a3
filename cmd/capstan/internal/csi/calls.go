package csi

import (
	"context"
	"errors"
	"path"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/attach"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/msgr"
)

// callTimeout bounds a call whose caller has set no earlier deadline.
const callTimeout = 2 * time.Minute

// intercept gives each call a deadline, a status code and a log line.
func intercept(log zerolog.Logger) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		began, method, level := time.Now(), path.Base(info.FullMethod), zerolog.InfoLevel
		reply, err := handle(ctx, req)
		if err != nil {
			level, err = zerolog.WarnLevel, withCode(err)
		} else if method == "Probe" || strings.Contains(method, "Get") || strings.Contains(method, "List") {
			level = zerolog.DebugLevel
		}
		line := log.WithLevel(level).Err(err).Dur("ms", time.Since(began))
		switch r := req.(type) {
		case interface{ GetVolumeId() string }:
			line.Str("volume", r.GetVolumeId())
		case interface{ GetName() string }:
			line.Str("volume", r.GetName())
		}
		line.Msg(method)
		return reply, err
	}
}

// withCode classifies an error. The default is Unavailable, after which callers assume that the
// call may have had an effect, and repeat it.
func withCode(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	code := codes.Unavailable
	switch {
	case errors.Is(err, volume.ErrInvalid), errors.Is(err, volume.ErrAdopted):
		code = codes.InvalidArgument
	case errors.Is(err, volume.ErrNotFound), errors.Is(err, attach.ErrUnknownNode):
		code = codes.NotFound
	case errors.Is(err, volume.ErrExists), errors.Is(err, attach.ErrOtherMode):
		code = codes.AlreadyExists
	case errors.Is(err, volume.ErrTooSmall):
		code = codes.OutOfRange
	case errors.Is(err, volume.ErrCloning):
		code = codes.Aborted
	case errors.Is(err, attach.ErrInUse), errors.Is(err, volume.ErrUnusable):
		code = codes.FailedPrecondition
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT), errors.Is(err, syscall.EMLINK):
		code = codes.ResourceExhausted
	case msgr.AuthFailed(err):
		code = codes.PermissionDenied
	}
	return status.Error(code, err.Error())
}

// volumeLocks runs the calls that change one volume in turn.
type volumeLocks struct {
	held sync.Map // volume id → a channel that is closed on unlock
}

func (l *volumeLocks) lock(ctx context.Context, id string) (unlock func(), err error) {
	mine := make(chan struct{})
	for {
		theirs, busy := l.held.LoadOrStore(id, mine)
		if !busy {
			return func() {
				l.held.Delete(id)
				close(mine)
			}, nil
		}
		select {
		case <-theirs.(chan struct{}):
		case <-ctx.Done():
			return nil, errBusy(id)
		}
	}
}

func errBusy(id string) error {
	return status.Errorf(codes.Aborted, "another operation on volume %s is in progress", id)
}
