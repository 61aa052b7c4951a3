package server

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"
)

// heartbeat is the longest silence during a copy or a completion.
const heartbeat = 2 * time.Second

// waitingClient is the store's Requester. As S3 does, it begins a slow response with status 200 and
// sends white space until the result or the error follows.
type waitingClient struct {
	conn    net.Conn
	chunked bool // otherwise the response ends with the connection

	stop   chan struct{} // nil until KeepWaiting
	began  chan bool     // after stop: whether the response has begun
	broken atomic.Bool
}

func (w *waitingClient) Gone() bool { return w.broken.Load() || belowTLS(w.conn).hungUp() }

func (w *waitingClient) KeepWaiting() {
	if w.stop != nil {
		return
	}
	w.stop, w.began = make(chan struct{}), make(chan bool)
	go func() { w.began <- w.beat() }()
}

func (w *waitingClient) beat() (began bool) {
	for ; ; began = true {
		select {
		case <-w.stop:
			return began
		case <-time.After(heartbeat):
		}
		if began {
			w.send(w.framed(" "))
		} else {
			w.send(w.header() + w.framed(xml.Header))
		}
	}
}

func (w *waitingClient) header() string {
	header := "HTTP/1.1 200 OK\r\nContent-Type: application/xml\r\nConnection: close\r\n" +
		"X-Accel-Buffering: no\r\n" + // or nginx would hold the white space back
		"Date: " + time.Now().UTC().Format(http.TimeFormat) + "\r\n"
	if w.chunked {
		header += "Transfer-Encoding: chunked\r\n"
	}
	return header + "\r\n"
}

// framed returns a piece of the body. An empty one ends it.
func (w *waitingClient) framed(text string) string {
	if !w.chunked {
		return text
	}
	return fmt.Sprintf("%x\r\n%s\r\n", len(text), text)
}

func (w *waitingClient) send(text string) {
	if w.broken.Load() {
		return
	}
	_, err := io.WriteString(w.conn, text)
	w.broken.Store(err != nil)
}

// finish ends a response that has begun with the document that the library would send.
func (w *waitingClient) finish(ctx *fasthttp.RequestCtx) {
	if w.stop == nil {
		return
	}
	close(w.stop)
	if !<-w.began {
		return
	}
	document := bytes.TrimPrefix(ctx.Response.Body(), []byte(xml.Header))
	w.send(w.framed(string(document)) + w.framed(""))
	ctx.HijackSetNoResponse(true)
	ctx.Hijack(func(net.Conn) {}) // the server closes it
}
