package server

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/gofiber/fiber/v3"
	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/metrics"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"
)

// maxDocumentBytes bounds a body that is no upload, which the library reads into memory. The largest is
// a completion of 10 000 parts.
const maxDocumentBytes = 4 << 20

// The library ignores what it does not know. So a PUT with a new query parameter would replace the
// object, and one that asks for encryption would store plain text.
var (
	changeParameters = []string{"x-id", "tagging", "uploadId", "uploads", "partNumber", "versionId",
		"AWSAccessKeyId", "Signature", "Expires"} // the last are those of signature version 2, which it refuses itself
	unsupportedHeaders = []string{"x-amz-server-side-encryption", "x-amz-copy-source-server-side-encryption", "x-amz-grant-",
		"x-amz-object-lock-", "x-amz-write-offset-bytes", "x-amz-rename-source"}
	ownerOnlyACLs = []string{"", "private", "bucket-owner-read", "bucket-owner-full-control"}
)

// gate refuses what the library would mishandle, and bounds the reading of bodies.
func gate(meter metrics.Manager) fiber.Handler {
	return func(c fiber.Ctx) error {
		request := c.Request()
		chunked := request.Header.ContentLength() == -1
		if err := admit(request, chunked); err != nil {
			if chunked {
				c.Response().SetConnectionClose()
			}
			meter.Send(c, err, metrics.ActionUndetected, 0, 0)
			c.Response().Header.SetContentType(fiber.MIMEApplicationXML)
			return c.Status(err.StatusCode()).Send(err.XMLBody(utils.EnsureRequestIDs(c)))
		}
		if request.BodyStream() == nil {
			return c.Next()
		}
		body := &requestBody{stream: request.BodyStream(), conn: c.RequestCtx().Conn(), patience: stallTimeout}
		utils.ContextKeyBodyReader.Set(c, body)
		err := c.Next()
		if chunked && (request.BodyStream() == nil || !body.finish()) { // its rest would be taken for the next request
			c.Response().SetConnectionClose()
		}
		return err
	}
}

func admit(r *fasthttp.Request, chunked bool) s3err.S3Error {
	path, err := url.PathUnescape(string(r.URI().PathOriginal()))
	if err != nil {
		return s3err.GetAPIError(s3err.ErrInvalidURI)
	}
	_, key, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	ofObject, query := strings.Trim(key, "/") != "", r.URI().QueryArgs()
	changes := r.Header.IsPut() || r.Header.IsPost() || r.Header.IsDelete()
	if r.Header.IsPost() && !ofObject && !query.Has("delete") {
		return notImplemented("An upload from an HTML form")
	}
	if what := unsupported(r, changes && ofObject); what != "" {
		return notImplemented(what)
	}
	isUpload := r.Header.IsPut() && ofObject && !query.Has("tagging") && len(r.Header.Peek("X-Amz-Copy-Source")) == 0
	switch {
	case isUpload:
		return nil
	case chunked:
		return s3err.GetAPIError(s3err.ErrMissingContentLength)
	case r.Header.ContentLength() > maxDocumentBytes:
		return s3err.GetMaxMessageLengthExceeded(maxDocumentBytes)
	}
	return nil
}

// unsupported names the first thing that r asks for and that the gateway cannot do.
func unsupported(r *fasthttp.Request, changesObject bool) string {
	isUnsupported := func(name string) bool {
		return slices.ContainsFunc(unsupportedHeaders, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	}
	if !changesObject {
		return ""
	}
	for raw := range r.URI().QueryArgs().All() {
		name := strings.ToLower(string(raw))
		known := slices.Contains(changeParameters, string(raw)) || strings.HasPrefix(name, "x-amz-") && !isUnsupported(name)
		if !known {
			return "The parameter " + string(raw)
		}
	}
	for raw := range r.Header.All() {
		if name := strings.ToLower(string(raw)); isUnsupported(name) {
			return "The header " + name
		}
	}
	if !slices.Contains(ownerOnlyACLs, string(r.Header.Peek("X-Amz-Acl"))) {
		return "An ACL that grants access"
	}
	return ""
}

func notImplemented(what string) s3err.APIError {
	return s3err.APIError{Code: "NotImplemented", Description: what + " is not implemented.", HTTPStatusCode: http.StatusNotImplemented}
}

// requestBody may take any time, as long as it makes progress.
type requestBody struct {
	stream   io.Reader
	conn     net.Conn
	patience time.Duration
	end      error
}

func (b *requestBody) Read(p []byte) (n int, _ error) {
	if b.end != nil { // after the last chunk, the stream would wait for another
		return 0, b.end
	}
	err := b.conn.SetReadDeadline(time.Now().Add(b.patience))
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
