package protocol

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"

	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"
)

// The largest document is a completion of 10 000 parts, each with all checksums.
const (
	maxDocumentDepth = 16
	maxDocumentItems = 200_000  // elements and attributes
	maxTokenBytes    = 64 << 10 // of a tag with its attributes, or of the text between two tags
)

// checkPosted bounds what the library will spend on the XML of a POST. It leaves the body of a stranger unread.
func checkPosted(request *fasthttp.RequestCtx) error {
	if !request.IsPost() || request.UserValue(string(utils.ContextKeyAccount)) == nil {
		return nil
	}
	if problem := excessOf(request.Request.Body()); problem != "" {
		return s3err.APIError{Code: "MalformedXML", Description: "The document " + problem + ".", HTTPStatusCode: http.StatusBadRequest}
	}
	return nil
}

// excessOf names the limit that a document exceeds, or returns "". The library reports syntax errors.
func excessOf(document []byte) string {
	// The decoder collects all attributes of a tag before it returns, so its input must end.
	input := &io.LimitedReader{R: bytes.NewReader(document)}
	decoder := xml.NewDecoder(input)
	for depth, items := 0, 0; ; {
		input.N = 2 * maxTokenBytes
		start := decoder.InputOffset()
		token, err := decoder.RawToken()
		switch token := token.(type) {
		case xml.StartElement:
			depth++
			items += 1 + len(token.Attr)
		case xml.EndElement:
			depth--
		}
		switch {
		case decoder.InputOffset()-start > maxTokenBytes:
			return fmt.Sprintf("has a tag or a text of more than %d KiB", maxTokenBytes>>10)
		case depth > maxDocumentDepth:
			return fmt.Sprintf("nests its elements more than %d deep", maxDocumentDepth)
		case items > maxDocumentItems:
			return fmt.Sprintf("has more than %d elements and attributes", maxDocumentItems)
		case err != nil:
			return ""
		}
	}
}
