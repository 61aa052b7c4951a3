package server

import (
	"net/http"
	"sync"
	"time"

	"github.com/valyala/fasthttp"
)

const (
	// HealthPath answers without a signature. No bucket can have its name.
	HealthPath = "/_health"

	healthTimeout = 3 * time.Second
)

// health answers a load balancer. One check runs at a time, however long the cluster makes it wait.
type health struct {
	check func() error

	mu      sync.Mutex
	running *probe
}

type probe struct {
	done chan struct{}
	err  error
}

// before answers for HealthPath, and passes other requests on.
func (h *health) before(next fasthttp.RequestHandler) fasthttp.RequestHandler {
	return func(ctx *fasthttp.RequestCtx) {
		if string(ctx.URI().PathOriginal()) != HealthPath || !ctx.IsGet() && !ctx.IsHead() || ctx.Request.Header.ContentLength() > 0 {
			next(ctx)
			return
		}
		status := http.StatusServiceUnavailable
		if h.passes() {
			status = http.StatusOK
		}
		ctx.SetStatusCode(status)
		ctx.SetBodyString(http.StatusText(status))
	}
}

func (h *health) passes() bool {
	p := h.join()
	select {
	case <-p.done:
		return p.err == nil
	case <-time.After(healthTimeout):
		return false
	}
}

func (h *health) join() *probe {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running == nil {
		h.running = &probe{done: make(chan struct{})}
		go h.run(h.running)
	}
	return h.running
}

func (h *health) run(p *probe) {
	p.err = h.check()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running = nil
	close(p.done)
}
