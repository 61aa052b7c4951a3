package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/capstan-fs/capstan/internal/base/printable"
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
		sendReply(c, tid, reply{Error: fmt.Sprintf("permission denied: this needs an admin key, and %q is a %v key; %s", id.Name, id.Role, HowToAdminister)})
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
	r, err := dialRemote(ctx, network, addr, self)
	if err != nil {
		return nil, err
	}
	defer r.conn.Close()
	return r.call(ctx, cmd, args)
}

// remote is a connection that runs one command at a time.
type remote struct {
	conn     *msgr.Conn
	results  chan result
	answered bool        // the daemon has answered the last command, so another may follow
	expiry   *time.Timer // while it is idle in a Pool
}

type result struct {
	value    []byte
	err      error
	answered bool
}

func dialRemote(ctx context.Context, network msgr.Network, addr string, self msgr.Peer) (*remote, error) {
	results := make(chan result, 2) // an answer, and the end of the connection
	conn, err := msgr.Dial(ctx, network, addr, self, &resultReader{results: results})
	return &remote{conn: conn, results: results}, err
}

func (r *remote) call(ctx context.Context, cmd string, args []string) (json.RawMessage, error) {
	r.answered = false
	encoded, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}
	if err := r.conn.SendNow(1, &wire.AdminCommand{Cmd: cmd, Args: encoded}); err != nil {
		return nil, err
	}
	select {
	case res := <-r.results:
		r.answered = res.answered
		if res.err != nil {
			return nil, fmt.Errorf("%s: %w", cmd, res.err)
		}
		return res.value, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("%s: %w", cmd, ctx.Err())
	}
}

// resultReader joins the pieces of each result.
type resultReader struct {
	value   []byte
	results chan<- result
}

func (r *resultReader) Frames(_ *msgr.Conn, batch []msgr.Frame) {
	for _, f := range batch {
		switch m, ok := f.Msg.(*wire.AdminReply); {
		case !ok:
			r.end(result{err: fmt.Errorf("unexpected reply %v", f.Type)})
		case m.Error != "":
			r.end(result{err: errors.New(printable.Escape(m.Error)), answered: true})
		case len(r.value)+len(f.Data) > resultBytes:
			r.end(result{err: msgr.ErrTooLarge})
		default:
			r.value = append(r.value, f.Data...)
			if !m.More {
				r.end(result{value: r.value, answered: true})
			}
		}
	}
}

func (r *resultReader) Closed(_ *msgr.Conn, err error) {
	r.end(result{err: cmp.Or(err, net.ErrClosed)})
}

func (r *resultReader) end(res result) {
	r.value = nil
	select {
	case r.results <- res:
	default: // the caller stops at the first failure
	}
}

// HowToAdminister ends the refusal of a client key.
const HowToAdminister = "run it on a server, or make a key there with `capstan auth create NAME --role admin --out FILE`"
