package server

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/gofiber/fiber/v3"
	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/metrics"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"

	"github.com/capstan-fs/capstan/s3/internal/protocol"
)

// These bound a body that is no upload, which the library reads into memory.
const (
	maxDocumentBytes = 4 << 20 // the largest is a completion of 10 000 parts
	// The XML of a PUT has ten tags at most. Only its size bounds its depth and its elements.
	maxPutDocumentBytes = 64 << 10
)

// gate refuses what the library would mishandle, and corrects its responses.
func gate(meter metrics.Manager, region string) fiber.Handler {
	return func(c fiber.Ctx) error {
		request := c.Request()
		body, hasBody := utils.ContextKeyBodyReader.Get(c).(*requestBody)
		defer func() {
			if hasBody && body.withheld { // or the library would wait for it, to discard it
				request.Header.SetContentLength(0)
			}
		}()
		isUpload, refusal := admit(request)
		if refusal != nil {
			meter.Send(c, refusal, metrics.ActionUndetected, 0, 0)
			return refuse(c, refusal)
		}
		if hasBody && !isUpload { // the library reads a document without our reader
			if err := body.invite(); err != nil {
				return err
			}
		}
		if err := c.Next(); err != nil {
			return err
		}
		if c.Response().StatusCode() == http.StatusBadRequest && signedForOtherRegion(request, region) {
			c.Set("X-Amz-Bucket-Region", region) // the response to a HEAD has no document that says so
		}
		if refusal := protocol.Amend(c.RequestCtx()); refusal != nil {
			return refuse(c, refusal)
		}
		return nil
	}
}

func refuse(c fiber.Ctx, err s3err.S3Error) error {
	c.Response().Header.SetContentType(fiber.MIMEApplicationXML)
	return c.Status(err.StatusCode()).Send(err.XMLBody(utils.EnsureRequestIDs(c)))
}

func signedForOtherRegion(r *fasthttp.Request, region string) bool {
	authorization := string(r.Header.Peek("Authorization"))
	return authorization != "" && !strings.Contains(authorization, "/"+region+"/")
}

func admit(r *fasthttp.Request) (isUpload bool, _ s3err.S3Error) {
	path, err := url.PathUnescape(string(r.URI().PathOriginal()))
	if err != nil {
		return false, s3err.GetAPIError(s3err.ErrInvalidURI)
	}
	_, key, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	ofObject, query := strings.Trim(key, "/") != "", r.URI().QueryArgs()
	if r.Header.IsPost() && !ofObject && !query.Has("delete") {
		return false, notImplemented("An upload from an HTML form")
	}
	if refusal := checkSupported(r, ofObject); refusal != nil {
		return false, refusal
	}
	switch {
	case r.Header.IsPut() && ofObject && !query.Has("tagging") && len(r.Header.Peek("X-Amz-Copy-Source")) == 0:
		return true, nil
	case r.Header.ContentLength() == chunkedLength:
		return false, s3err.GetAPIError(s3err.ErrMissingContentLength)
	case r.Header.IsPut() && r.Header.ContentLength() > maxPutDocumentBytes:
		return false, s3err.GetMaxMessageLengthExceeded(maxPutDocumentBytes)
	case r.Header.ContentLength() > maxDocumentBytes:
		return false, s3err.GetMaxMessageLengthExceeded(maxDocumentBytes)
	}
	return false, nil
}
