package protocol

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofiber/fiber/v3"
	"github.com/rs/zerolog"
	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"

	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/base/watch"
)

// outcome has few values: the library names the operations, and nobody's input the codes.
type outcome struct{ op, code string }

// Meter counts requests, and logs each at level debug.
type Meter struct {
	log            zerolog.Logger
	received, sent atomic.Uint64

	mu        sync.Mutex // guards the fields below
	requests  map[outcome]uint64
	durations map[string]watch.Hist
}

func newMeter(log zerolog.Logger) *Meter {
	return &Meter{log: log, requests: map[outcome]uint64{}, durations: map[string]watch.Hist{}}
}

// Send is how the library reports a request.
func (m *Meter) Send(c fiber.Ctx, err error, action string, _ int64, _ int) {
	o := outcome{op: strings.TrimPrefix(action, "s3_"), code: "OK"}
	if known, ok := errors.AsType[s3err.S3Error](err); ok {
		o.code = known.BaseError().Code
	} else if err != nil {
		o.code = "InternalError"
	}
	took := time.Since(c.RequestCtx().Time())
	if line := m.log.Debug(); line.Enabled() {
		account, _ := utils.ContextKeyAccount.Get(c).(auth.Account)
		line.Str("op", o.op).Bytes("path", c.Request().URI().PathOriginal()).Str("access_key", account.Access).
			Str("from", c.IP()).Str("code", o.code).Dur("took", took).Msg("request")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.requests[o]++
	durations := m.durations[o.op]
	durations.Add(int64(took))
	m.durations[o.op] = durations
}

// Close is part of the library's interface.
func (*Meter) Close() {}

// Metrics is the gateway's source of metrics.
func (be *Backend) Metrics(k *metrics.Sink) {
	m, counts := be.Meter, be.store.Counts()
	k.Put("up", 1, "s3")
	k.Count("s3_bytes_total", m.received.Load(), "received")
	k.Count("s3_bytes_total", m.sent.Load(), "sent")
	k.Count("s3_bytes_total", counts.CopiedBytes, "copied")
	k.Count("s3_sorted_names_total", counts.SortedNames)
	k.Count("s3_expired_uploads_total", counts.Expired)
	m.mu.Lock()
	defer m.mu.Unlock()
	for o, n := range m.requests {
		k.Count("s3_requests_total", n, o.op, o.code)
	}
	for op, durations := range m.durations {
		k.Hist("s3_request_duration_seconds", &durations, op)
	}
}
