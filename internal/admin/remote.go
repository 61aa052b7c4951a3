package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/printable"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of commands over the network.
const (
	maxRunning  = 64        // in one daemon; more are refused
	pieceBytes  = 1 << 20   // of a result in one frame
	resultBytes = 128 << 20 // of a whole result
)

// Accept wraps the accept function of a daemon's messenger, so that tools can run the registry's
// commands. A nil registry adds nothing.
func (r *Registry) Accept(accept func(*msgr.Conn) msgr.Handler) func(*msgr.Conn) msgr.Handler {
	running := make(chan struct{}, maxRunning)
	return func(c *msgr.Conn) msgr.Handler {
		h := accept(c)
		if r == nil || h == nil || c.Peer().Instance.Kind != wire.KindTool {
			return h
		}
		return &toolHandler{Handler: h, registry: r, running: running}
	}
}

// toolHandler answers admin commands and passes all other frames on.
type toolHandler struct {
	msgr.Handler
	registry *Registry
	running  chan struct{}
}

func (h *toolHandler) Frames(c *msgr.Conn, batch []msgr.Frame) {
	for i := range batch {
		if m, ok := batch[i].Msg.(*wire.AdminCommand); ok {
			h.start(c, batch[i].Tid, m)
		} else {
			h.Handler.Frames(c, batch[i:i+1])
		}
	}
}

func (h *toolHandler) start(c *msgr.Conn, tid uint64, m *wire.AdminCommand) {
	if id := c.Identity(); id != nil && id.Role != wire.RoleAdmin && id.Role != wire.RoleDaemon {
		sendReply(c, tid, reply{Error: fmt.Sprintf("permission denied: this needs an admin key, and %q is a %v key", id.Name, id.Role)})
		return
	}
	if len(m.Cmd)+len(m.Args) > maxLine {
		sendReply(c, tid, reply{Error: fmt.Sprintf("the request is longer than %d bytes", maxLine)})
		return
	}
	select {
	case h.running <- struct{}{}:
		go func() {
			defer func() { <-h.running }()
			sendReply(c, tid, h.registry.run(request{Cmd: m.Cmd, Args: m.Args}))
		}()
	default:
		sendReply(c, tid, reply{Error: fmt.Sprintf("%d commands are running already: try again", maxRunning)})
	}
}

func sendReply(c *msgr.Conn, tid uint64, rep reply) {
	if len(rep.Value) > resultBytes {
		rep = reply{Error: fmt.Sprintf("the result is longer than %d bytes: ask on the daemon's host", resultBytes)}
	}
	for rest, more := rep.Value, true; more; {
		n := min(len(rest), pieceBytes)
		more = n < len(rest)
		if c.SendNow(tid, &wire.AdminReply{Error: rep.Error, More: more}, rest[:n]) != nil {
			c.Close() // the tool reports the broken connection
			return
		}
		rest = rest[n:]
	}
}

// CallRemote is Call for the daemon that listens at addr.
func CallRemote(ctx context.Context, network msgr.Network, addr string, self msgr.Peer, cmd string, args []string) (json.RawMessage, error) {
	encoded, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	r := &resultReader{done: make(chan struct{})}
	c, err := msgr.Dial(ctx, network, addr, self, r)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	if err := c.SendNow(1, &wire.AdminCommand{Cmd: cmd, Args: encoded}); err != nil {
		return nil, err
	}
	select {
	case <-r.done:
		if r.err != nil {
			return nil, fmt.Errorf("%s: %w", cmd, r.err)
		}
		return r.value, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%s: %w", cmd, ctx.Err())
	}
}

// resultReader joins the pieces of one result.
type resultReader struct {
	value []byte
	err   error
	ended bool
	done  chan struct{}
}

func (r *resultReader) Frames(_ *msgr.Conn, batch []msgr.Frame) {
	for _, f := range batch {
		switch m, ok := f.Msg.(*wire.AdminReply); {
		case r.ended:
		case !ok:
			r.end(fmt.Errorf("unexpected reply %v", f.Type))
		case m.Error != "":
			r.end(errors.New(printable.Escape(m.Error)))
		case len(r.value)+len(f.Data) > resultBytes:
			r.end(msgr.ErrTooLarge)
		default:
			if r.value = append(r.value, f.Data...); !m.More {
				r.end(nil)
			}
		}
	}
}

func (r *resultReader) Closed(_ *msgr.Conn, err error) { r.end(err) }

func (r *resultReader) end(err error) {
	if !r.ended {
		r.ended, r.err = true, err
		close(r.done)
	}
}
