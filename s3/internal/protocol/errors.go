package protocol

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"syscall"

	"github.com/versity/versitygw/s3err"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

var codes = []struct {
	err  error
	code s3err.ErrorCode
}{
	{store.ErrNoKey, s3err.ErrNoSuchKey},
	{store.ErrNoUpload, s3err.ErrNoSuchUpload},
	{store.ErrKeyTooLong, s3err.ErrKeyTooLong},
	{store.ErrIsDir, s3err.ErrExistingObjectIsDirectory},
	{store.ErrParentIsFile, s3err.ErrObjectParentIsFile},
	{store.ErrDirWithData, s3err.ErrDirectoryObjectContainsData},
	{store.ErrBodyLength, s3err.ErrIncompleteBody},
	{store.ErrPartOrder, s3err.ErrInvalidPartOrder},
	{store.ErrContended, s3err.ErrSlowDown},
	{store.ErrShrunk, s3err.ErrSlowDown},
	{store.ErrSourceChanged, s3err.ErrSlowDown},
	{fs.ErrClosed, s3err.ErrSlowDown},
	{syscall.EACCES, s3err.ErrAccessDenied},
	{syscall.EPERM, s3err.ErrAccessDenied},
	{syscall.EDQUOT, s3err.ErrQuotaExceeded},
	{syscall.ENOSPC, s3err.ErrNoSpaceLeftOnDevice},
	{syscall.EFBIG, s3err.ErrEntityTooLarge},
}

func badRequest(code, description string) s3err.APIError {
	return s3err.APIError{Code: code, Description: description, HTTPStatusCode: http.StatusBadRequest}
}

func denied(description string) s3err.APIError {
	return s3err.APIError{Code: "AccessDenied", Description: description, HTTPStatusCode: http.StatusForbidden}
}

// s3Error returns nil or one of the library's errors. It logs the cause of an InternalError.
func (be *Backend) s3Error(ctx context.Context, bucket string, err error) error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[s3err.S3Error](err); ok {
		return known
	}
	if e, ok := errors.AsType[*store.UnlistableError](err); ok {
		return denied("Access Denied: " + e.Error())
	}
	if e, ok := errors.AsType[*store.InvalidPartError](err); ok {
		return s3err.GetInvalidPartErr(string(httpOf(ctx).QueryArgs().Peek("uploadId")), e.Number, e.ETag)
	}
	if e, ok := errors.AsType[*store.SmallPartError](err); ok {
		return s3err.GetEntityTooSmallErr(e.Size, store.MinPartBytes)
	}
	switch {
	case errors.Is(err, store.ErrNoBucket):
		return s3err.GetBucketErr(s3err.ErrNoSuchBucket, bucket)
	case errors.Is(err, store.ErrBadKey), errors.Is(err, store.ErrBadMetadata):
		return badRequest("InvalidArgument", err.Error())
	case errors.Is(err, store.ErrManyUploads):
		return badRequest("InvalidRequest", err.Error())
	case errors.Is(err, store.ErrAbandoned):
		return badRequest("RequestTimeout", err.Error())
	case errors.Is(err, store.ErrDirStays):
		return denied("Access Denied: " + err.Error())
	case errors.Is(err, syscall.EROFS):
		return denied("Access Denied: this is a snapshot, or the gateway is read-only")
	}
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return s3err.GetAPIError(c.code)
		}
	}
	request := httpOf(ctx)
	be.log.Error().Err(err).Bytes("method", request.Method()).Bytes("path", request.URI().PathOriginal()).Msg("request failed")
	return s3err.GetAPIError(s3err.ErrInternalError)
}
