package lockcert

import (
	"context"
	"sync"
	"time"
)

// worker is the driver's end of one worker process.
type worker struct {
	host  *host
	id    int // at its agent
	mount int
	pid   int

	life context.Context // ends with the process or its host, and says why
	end  context.CancelCauseFunc

	mu    sync.Mutex
	next  int
	calls map[int]*call
}

// call is a request on its way.
type call struct {
	w     *worker
	id    int // of the worker in this check
	dir   string
	steps []Step
	// paced says that each step is sent when the one before has been answered.
	paced bool
	sent  int64
	began chan struct{} // closed when the thread is known
	tid   int
	done  chan struct{} // closed at the end

	events []Event // under w.mu, as is asked
	asked  int64   // when the latest request was sent
}

// snapshot is what has returned so far.
func (c *call) snapshot() []Event {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	return append([]Event(nil), c.events...)
}

func (c *call) ended() bool { return closed(c.done) }

// pool keeps idle workers of each mount for the next check.
type pool struct {
	hosts []*host // by mount
	su    setup

	mu   sync.Mutex // the checks of an outage run side by side
	idle map[int][]*worker
}

func (p *pool) get(mount int) (*worker, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.idle[mount]; len(l) > 0 {
		p.idle[mount] = l[:len(l)-1]
		return l[len(l)-1], nil
	}
	su := p.su
	su.Mount = mount
	return p.hosts[mount].startWorker(su)
}

// put takes a worker back; one that is gone or still inside a call is ended.
func (p *pool) put(w *worker) {
	w.mu.Lock()
	busy := len(w.calls) > 0
	w.mu.Unlock()
	if !busy {
		select {
		case <-w.send(request{}, 0).done:
			p.mu.Lock()
			defer p.mu.Unlock()
			p.idle[w.mount] = append(p.idle[w.mount], w)
			return
		case <-w.life.Done():
		case <-time.After(5 * time.Second):
		}
	}
	_, _ = w.order(order{Action: killWorker}) // if that fails it has ended, or its agent will end it
}

func (w *worker) order(o order) (answer, error) {
	o.Worker = w.id
	return w.host.ask(o)
}

// send hands a request to the worker; id is its number in the check.
func (w *worker) send(rq request, id int) *call { return w.start(rq, id, false) }

func (w *worker) start(rq request, id int, paced bool) *call {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	rq.ID = w.next
	c := &call{w: w, id: id, dir: rq.Dir, steps: rq.Steps, paced: paced, sent: now(), began: make(chan struct{}), done: make(chan struct{})}
	w.calls[rq.ID] = c
	if paced {
		rq.Steps = rq.Steps[:1]
	}
	w.forward(c, rq)
	return c
}

func (w *worker) forward(c *call, rq request) {
	c.asked = now()
	o := order{Action: forward, Worker: w.id, Request: rq}
	if w.host.remote() && rq.At != 0 { // it has another clock
		o.Request.At, o.Delay = 0, time.Duration(rq.At-c.asked)-w.host.rtt/2
	}
	w.host.send(o)
}

func (w *worker) receive(r *reply) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.calls[r.ID]
	if c == nil {
		return
	}
	if r.TID != 0 && c.tid == 0 {
		c.tid = r.TID
		close(c.began)
	}
	if r.Event != nil {
		c.record(*r.Event, r.Queued)
	}
	if r.Done && (!c.paced || !w.pace(c, r.ID)) {
		delete(w.calls, r.ID)
		close(c.done)
	}
}

// record adds an event. That of a remote worker gets the coordinator's times: the call was made after
// its request left, and returned before its reply came. No delay or clock can make that untrue.
func (c *call) record(e Event, queued int64) {
	e.Worker, e.Mount = c.id, c.w.mount
	if c.w.host.remote() && !e.Skip {
		e.Call, e.Ret = c.asked, now()
		if len(c.steps) > 1 && !c.paced { // an estimate, for the timeline only
			e.Call = min(e.Call+queued, e.Ret-1)
		}
	}
	c.events = append(c.events, e)
}

// pace sends the next step of a paced call, and reports whether there was one.
func (w *worker) pace(c *call, id int) bool {
	for len(c.events) < len(c.steps) {
		s := c.steps[len(c.events)]
		if s.If == 0 || c.events[s.If-1].ok() {
			s.If = 0
			w.forward(c, request{ID: id, Dir: c.dir, Steps: []Step{s}})
			return true
		}
		c.events = append(c.events, Event{Step: s, Skip: true})
	}
	return false
}
