package protocol

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"net/http"
	"regexp"

	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"
)

// partsCountKey is that of a request's value: the number of parts for GetObjectAttributes.
type partsCountKey struct{}

var deletedElement = regexp.MustCompile(`(?s)<Deleted>.*?</Deleted>`)

// Amend corrects a response where the library's types lack a field. It may return an error to send instead.
func Amend(ctx *fasthttp.RequestCtx) s3err.S3Error {
	if count, ok := ctx.UserValue(partsCountKey{}).(int); ok {
		counted := fmt.Appendf(nil, "<ObjectParts><PartsCount>%d</PartsCount>", count)
		ctx.SetBody(bytes.Replace(ctx.Response.Body(), []byte("<ObjectParts>"), counted, 1))
	}
	if ctx.IsPost() && ctx.QueryArgs().Has("delete") && ctx.UserValue(string(utils.ContextKeyParsedAcl)) != nil { // its body was read
		return amendDeletion(ctx)
	}
	return nil
}

func amendDeletion(ctx *fasthttp.RequestCtx) s3err.S3Error {
	var request struct {
		Quiet bool
		Times []string `xml:"Object>LastModifiedTime"`
	}
	parsed := xml.Unmarshal(ctx.Request.Body(), &request) == nil
	switch {
	case parsed && request.Quiet && ctx.Response.StatusCode() == http.StatusOK:
		ctx.SetBody(deletedElement.ReplaceAll(ctx.Response.Body(), nil))
	case parsed && len(request.Times) > 0 && bytes.Contains(ctx.Response.Body(), []byte("<Code>InvalidRequest<")):
		return s3err.APIError{Code: "NotImplemented", HTTPStatusCode: http.StatusNotImplemented, // the library cannot parse HTTP dates
			Description: "LastModifiedTime in a batch deletion is not implemented. Use ETag."}
	}
	return nil
}
