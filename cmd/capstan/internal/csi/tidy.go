package csi

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/volume"
)

const (
	tidyInterval = time.Hour // for the crashes of other replicas
	tidyRetry    = 10 * time.Second
)

// startTidying cleans up after crashed controllers. Kubernetes does not repeat a call whose claim was
// deleted meanwhile, and deletes no volume that it never got.
func startTidying(ctx context.Context, volumes *volume.Manager, log zerolog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for pause := time.Duration(0); sleep(ctx, pause); {
			pause = tidy(ctx, volumes, log)
		}
	}()
	return func() {
		cancel()
		<-stopped
	}
}

// tidy returns the time until its next turn.
func tidy(ctx context.Context, volumes *volume.Manager, log zerolog.Logger) time.Duration {
	call, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	cloning, err := volumes.Tidy(call)
	if err != nil && ctx.Err() == nil {
		log.Warn().Err(err).Msg("cannot remove what interrupted calls have left yet")
	}
	if err != nil || cloning {
		return tidyRetry
	}
	return tidyInterval
}
