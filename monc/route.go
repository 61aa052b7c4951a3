package monc

import (
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// route is a way to the leading monitor. The zero value is none.
type route struct {
	addr    string
	relayed bool // the monitor at addr is a follower, which passes the stream on
}

func (r route) String() string {
	if r.relayed {
		return "the leader through " + r.addr
	}
	return r.addr
}

// timeout bounds a dial. A relayed one has two handshakes.
func (r route) timeout() time.Duration {
	if r.relayed {
		return 2 * dialTimeout
	}
	return dialTimeout
}

// layered is a msgr.Network that authenticates, and can do so on the streams of another.
type layered interface {
	Over(msgr.Network) msgr.Network
}

func (c *Client) network(r route) msgr.Network {
	if !r.relayed {
		return c.cfg.Net
	}
	transport := msgr.Relayed(c.cfg.Net, c.cfg.Self)
	if n, ok := c.cfg.Net.(layered); ok {
		return n.Over(transport)
	}
	return transport
}

// mayRelay is false for daemons. One that cannot reach the leader's server cannot reach the OSDs there
// either, and its silence makes the monitors replace it.
func (c *Client) mayRelay() bool {
	kind := c.cfg.Self.Instance.Kind
	return kind == wire.KindClient || kind == wire.KindTool
}

// routes lists all that this client may use.
func (c *Client) routes() (all []route) {
	for _, addr := range c.addrs() {
		all = append(all, route{addr: addr})
		if c.mayRelay() {
			all = append(all, route{addr: addr, relayed: true})
		}
	}
	return all
}
