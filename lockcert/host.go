package lockcert

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// host is the coordinator's end of the agent of one target.
type host struct {
	target
	info    hostInfo
	rtt     time.Duration
	timeout time.Duration

	send  func(order) // does not wait
	close func() error

	// life ends, with the reason, when the host is lost or the run is interrupted.
	life context.Context
	fail context.CancelCauseFunc

	mu      sync.Mutex
	lastID  int
	asked   map[int]chan answer
	workers map[int]*worker
}

// errSilent is the error of an order that has no answer in time.
var errSilent = errors.New("no answer")

// connect starts the agent of a target. Unless it fails, the host must be closed.
func connect(ctx context.Context, cfg *Config, t target) (*host, error) {
	h := &host{target: t, timeout: cfg.HostTimeout, asked: map[int]chan answer{}, workers: map[int]*worker{}}
	h.life, h.fail = context.WithCancelCause(ctx)
	if !h.remote() {
		a := newAgent(cfg.Worker, h.receive)
		h.send, h.close = a.handle, a.close
	} else if err := h.launch(cfg.Launch, cfg.RemoteBinary); err != nil {
		return nil, err
	}
	h.rtt = h.timeout
	for range 3 {
		began := time.Now()
		ans, err := h.ask(order{Action: describe})
		if err != nil {
			h.fail(err)
			_ = h.close() // it has nothing to clean up
			return nil, err
		}
		h.info, h.rtt = ans.Info, min(h.rtt, time.Since(began))
	}
	return h, nil
}

func (h *host) remote() bool { return h.host != "" }

// lose gives the host up. It returns the first reason for that.
func (h *host) lose(format string, args ...any) error {
	h.fail(fmt.Errorf("%s: %w", h.name, fmt.Errorf(format, args...)))
	return context.Cause(h.life)
}

// ask has the agent perform an order. A host that does not answer is lost.
func (h *host) ask(o order) (answer, error) {
	ans, err := h.try(o)
	if errors.Is(err, errSilent) {
		return ans, h.lose("no answer for %v", h.timeout)
	}
	return ans, err
}

// try is ask for an order that may take any time. It stops waiting with errSilent.
func (h *host) try(o order) (answer, error) {
	if h.life.Err() != nil {
		return answer{}, context.Cause(h.life)
	}
	answered := make(chan answer, 1)
	h.mu.Lock()
	h.lastID++
	o.ID, h.asked[h.lastID] = h.lastID, answered
	h.mu.Unlock()
	h.send(o)
	select {
	case ans := <-answered:
		if ans.Err != "" {
			return ans, fmt.Errorf("%s: %s", h.name, ans.Err)
		}
		return ans, nil
	case <-h.life.Done():
		return answer{}, context.Cause(h.life)
	case <-time.After(h.timeout):
		return answer{}, errSilent
	}
}

func (h *host) receive(ans answer) {
	h.mu.Lock()
	answered, w := h.asked[ans.ID], h.workers[ans.Worker]
	delete(h.asked, ans.ID)
	if ans.Reply == nil {
		delete(h.workers, ans.Worker)
	}
	h.mu.Unlock()
	switch {
	case answered != nil:
		answered <- ans
	case w == nil:
	case ans.Reply != nil:
		w.receive(ans.Reply)
	default:
		w.end(fmt.Errorf("%s: a worker has ended unexpectedly (%s)", h.name, ans.Err))
	}
}

func (h *host) startWorker(su setup) (*worker, error) {
	w := &worker{host: h, mount: su.Mount, calls: map[int]*call{}}
	w.life, w.end = context.WithCancelCause(h.life)
	h.mu.Lock()
	h.lastID++
	w.id, h.workers[h.lastID] = h.lastID, w
	h.mu.Unlock()
	ans, err := h.ask(order{Action: startWorker, Worker: w.id, Setup: su})
	w.pid = ans.PID
	return w, err
}
