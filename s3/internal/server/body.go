package server

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/s3err"
)

const (
	chunkedLength = -1 // fasthttp's ContentLength of a chunked body

	expectContinue = "100-continue"
	expectDeferred = "deferred " // followed by the true length
)

// deferExpect keeps fasthttp from sending 100 Continue before any check, and from waiting for the start
// of the body. It does neither for a chunked body without that expectation.
func deferExpect(h *fasthttp.RequestHeader) fasthttp.RequestConfig {
	expect, length := string(h.Peek("Expect")), h.ContentLength()
	switch {
	case strings.HasPrefix(expect, expectDeferred): // not from here
		h.Del("Expect")
	case expect == expectContinue && (length > 0 || length == chunkedLength):
		h.Set("Expect", expectDeferred+strconv.Itoa(length))
		h.SetContentLength(chunkedLength)
	}
	return fasthttp.RequestConfig{}
}

// restoreExpect undoes deferExpect, and reports whether the client waits for 100 Continue.
func restoreExpect(h *fasthttp.RequestHeader) bool {
	digits, deferred := strings.CutPrefix(string(h.Peek("Expect")), expectDeferred)
	length, err := strconv.Atoi(digits)
	if !deferred || err != nil {
		return false
	}
	h.Set("Expect", expectContinue)
	h.SetContentLength(length)
	return true
}

// requestBody may take any time, as long as it makes progress.
type requestBody struct {
	stream   io.Reader
	conn     net.Conn
	patience time.Duration
	withheld bool // the client waits for 100 Continue
	end      error
}

// invite lets the client send the body.
func (b *requestBody) invite() error {
	if b.withheld {
		b.withheld = false
		if _, err := io.WriteString(b.conn, "HTTP/1.1 100 Continue\r\n\r\n"); err != nil {
			return err
		}
	}
	return b.conn.SetReadDeadline(time.Now().Add(b.patience))
}

func (b *requestBody) Read(p []byte) (n int, _ error) {
	if b.end != nil { // after the last chunk, the stream would wait for another
		return 0, b.end
	}
	err := b.invite()
	if err == nil {
		n, err = b.stream.Read(p)
	}
	var timeout net.Error
	switch {
	case err == nil, errors.Is(err, io.EOF):
		b.end = err
	case errors.As(err, &timeout) && timeout.Timeout():
		b.end = s3err.APIError{Code: "RequestTimeout", Description: "The body has stopped arriving.", HTTPStatusCode: http.StatusBadRequest}
	default:
		b.end = s3err.GetAPIError(s3err.ErrIncompleteBody)
	}
	return n, b.end
}

// finish reads what may follow the trailer of an upload, and reports whether that was all.
func (b *requestBody) finish() bool {
	const slack = 16
	b.patience = 100 * time.Millisecond
	_, err := io.CopyN(io.Discard, b, slack)
	return errors.Is(err, io.EOF)
}
