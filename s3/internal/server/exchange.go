package server

import (
	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/s3api/utils"

	"github.com/capstan-fs/capstan/s3/internal/protocol"
)

// exchange surrounds all of the library's handling of a request. It owns the connection meanwhile.
func exchange(handle fasthttp.RequestHandler) fasthttp.RequestHandler {
	return func(ctx *fasthttp.RequestCtx) {
		belowTLS(ctx.Conn()).keepAtStop()
		request := &ctx.Request
		body := &requestBody{stream: request.BodyStream(), conn: ctx.Conn(), patience: stallTimeout, withheld: restoreExpect(&request.Header)}
		if body.stream != nil {
			ctx.SetUserValue(string(utils.ContextKeyBodyReader), body)
		}
		length := request.Header.ContentLength()
		client := &waitingClient{conn: ctx.Conn(), chunked: request.Header.IsHTTP11()}
		protocol.SetRequester(ctx, client)

		handle(ctx)

		// The rest of a body would be taken for the next request.
		if body.withheld || length == chunkedLength && (request.BodyStream() == nil || !body.finish()) {
			ctx.SetConnectionClose()
		}
		if ctx.Response.ConnectionClose() && (length > 0 || length == chunkedLength) {
			belowTLS(ctx.Conn()).unread.Store(true)
		}
		client.finish(ctx)
	}
}
