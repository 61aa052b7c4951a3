package server

import (
	"net/http"
	"slices"
	"strings"

	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/s3err"
)

// The library ignores what it does not know. So a PUT with a new query parameter would replace the
// object, and one that asks for encryption would store plain text. These tables say what may pass.

// names is a set. A member that ends in a hyphen stands for all names that begin with it.
type names []string

func setOf(text string) names { return strings.Fields(text) }

func (set names) has(name string) bool {
	return slices.ContainsFunc(set, func(member string) bool {
		return name == member || strings.HasSuffix(member, "-") && strings.HasPrefix(name, member)
	})
}

var (
	listParameters = setOf(`list-type prefix delimiter marker start-after continuation-token max-keys encoding-type fetch-owner
		uploads key-marker upload-id-marker max-uploads max-buckets location versioning acl policy cors object-lock`)
	readParameters = setOf(`versionId partNumber tagging attributes uploadId max-parts part-number-marker response-content-type
		response-content-language response-expires response-cache-control response-content-disposition response-content-encoding
		uploads versions`)  // the library explains that the last two belong to buckets
	changeParameters = setOf(`versionId partNumber tagging uploadId uploads`)
	// Each of these selects an operation.
	missingOperations = setOf(`accelerate acl analytics cors encryption intelligent-tiering inventory legal-hold lifecycle logging
		metrics notification object-lock ownershipControls policy policyStatus publicAccessBlock replication requestPayment restore
		retention select tagging torrent versioning versions website`)

	// The following are in lower case and without "x-amz-". SDKs move headers into a presigned URL.
	amzParameters = setOf(`algorithm credential date expires signedheaders signature security-token content-sha256 user-agent te
		checksum-mode sdk-checksum-algorithm meta-`)
	amzHeaders = setOf(`date content-sha256 security-token user-agent te api-version decoded-content-length trailer checksum-
		sdk-checksum-algorithm meta- metadata-directive tagging tagging-directive website-redirect-location copy-source
		copy-source-range copy-source-if- if-match- expected-bucket-owner source-expected-bucket-owner mp-object-size max-parts
		part-number-marker object-attributes optional-object-attributes bypass-governance-retention object-annotation-directive
		object-ownership bucket-object-lock-enabled`)  // the last two belong to CreateBucket, which always fails
	// With these values, a header or parameter asks for nothing that the gateway does not do anyway.
	amzDefaults = map[string][]string{
		"acl":            {"private", "bucket-owner-read", "bucket-owner-full-control"},
		"storage-class":  {"STANDARD"},
		"request-payer":  {"requester"},
		"checksum-crc32": {"AAAAAA=="}, // the SDK for JavaScript presigns that of a body that it has not seen
	}
)

// checkSupported refuses the first thing that r asks for and that the gateway cannot do.
func checkSupported(r *fasthttp.Request, ofObject bool) s3err.S3Error {
	query := r.URI().QueryArgs()
	if query.Has("AWSAccessKeyId") || strings.HasPrefix(string(r.Header.Peek("Authorization")), "AWS ") { // signature version 2
		return s3err.GetAPIError(s3err.ErrUnsupportedAuthorizationMechanism)
	}
	if err := checkParameters(query, parametersOf(r, ofObject)); err != nil {
		return err
	}
	ignored := ignoredHeaders(r)
	for raw, value := range r.Header.All() {
		name := strings.ToLower(string(raw))
		if rest, isAmz := strings.CutPrefix(name, "x-amz-"); isAmz && !honours(amzHeaders, rest, value) || ignored.has(name) {
			return notImplemented("The header " + name + ", as this request has it,")
		}
	}
	return nil
}

func honours(known names, name string, value []byte) bool {
	defaults := amzDefaults[name]
	return known.has(name) || defaults != nil && len(value) == 0 || slices.Contains(defaults, string(value))
}

func parametersOf(r *fasthttp.Request, ofObject bool) names {
	switch reads := r.Header.IsGet() || r.Header.IsHead(); {
	case reads && ofObject:
		return readParameters
	case reads:
		return listParameters
	case ofObject:
		return changeParameters
	case r.Header.IsPost():
		return names{"delete"}
	}
	return nil
}

func checkParameters(query *fasthttp.Args, known names) (refusal s3err.S3Error) {
	for raw, value := range query.All() {
		name := string(raw)
		rest, isAmz := strings.CutPrefix(strings.ToLower(name), "x-amz-")
		switch {
		case name == "encoding-type" && len(value) > 0 && string(value) != "url":
			return s3err.APIError{Code: "InvalidArgument", Description: "The only encoding-type is url.", HTTPStatusCode: http.StatusBadRequest}
		case known.has(name), isAmz && honours(amzParameters, rest, value):
		case !isAmz && strings.HasPrefix(name, "x-"): // S3 leaves these to clients, for its logs
		case missingOperations.has(name):
			return s3err.GetAPIError(s3err.ErrNotImplemented)
		default:
			refusal = notImplemented("The parameter " + name)
		}
	}
	return refusal
}

// ignoredHeaders are those of HTTP that would restrict r, and that nothing evaluates.
func ignoredHeaders(r *fasthttp.Request) names {
	query := r.URI().QueryArgs()
	switch {
	case r.Header.IsGet() || r.Header.IsHead():
		return nil
	case query.Has("tagging") || query.Has("delete"):
		return names{"if-"}
	case r.Header.IsDelete():
		return names{"if-unmodified-since", "if-none-match"}
	}
	return names{"if-unmodified-since", "content-range"}
}

func notImplemented(what string) s3err.APIError {
	return s3err.APIError{Code: "NotImplemented", Description: what + " is not implemented.", HTTPStatusCode: http.StatusNotImplemented}
}
