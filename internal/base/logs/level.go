package logs

import (
	"fmt"
	"sync/atomic"

	"github.com/rs/zerolog"
)

// Level is a log level that can change while loggers use it.
type Level struct{ least atomic.Int32 }

// Adjustable returns log with a level that can change. Loggers derived from it follow that level.
func Adjustable(log zerolog.Logger) (zerolog.Logger, *Level) {
	l := &Level{}
	l.least.Store(int32(log.GetLevel()))
	return log.Level(zerolog.TraceLevel).Sample(l), l
}

// Sample implements zerolog.Sampler, which a logger asks before it builds an event.
func (l *Level) Sample(level zerolog.Level) bool { return int32(level) >= l.least.Load() }

// Set changes the level.
func (l *Level) Set(name string) error {
	level, err := zerolog.ParseLevel(name)
	if err != nil {
		return fmt.Errorf("log_level: %w", err)
	}
	l.least.Store(int32(level))
	return nil
}
