package protocol

import (
	"cmp"
	"context"
	"io"
	"maps"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/backend"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

// copySource is the object that a copy reads, as the same user.
type copySource struct {
	bucket, key string
	conditions  backend.PreConditions
}

func parseSource(header *string, conditions backend.PreConditions) (copySource, error) {
	bucket, key, version, err := backend.ParseCopySource(text(header))
	return copySource{bucket, key, conditions}, cmp.Or(err, checkVersion(version))
}

func (s copySource) check(o *store.Object) error { return checkRead(o, s.conditions) }

func (be *Backend) withSource(ctx context.Context, s copySource, op func(*store.Reader) error) error {
	if owner := httpOf(ctx).Request.Header.Peek("X-Amz-Source-Expected-Bucket-Owner"); len(owner) > 0 && string(owner) != bucketOwner {
		return s3err.GetAPIError(s3err.ErrAccessDenied)
	}
	return be.in(ctx, s.bucket, func(b *store.Bucket) error {
		r, err := b.Get(s.key)
		if err != nil {
			return err
		}
		defer r.Close()
		if err := s.check(&r.Object); err != nil {
			return err
		}
		return op(r)
	})
}

// copyOf returns a range of r as a body, which the permissions of r go with.
func copyOf(r *store.Reader, offset, length int64, algorithm string) (store.Body, error) {
	body, err := summed(io.NewSectionReader(r, offset, length), length, store.Checksum{Algorithm: algorithm})
	body.Source = r
	return body, err
}

// targetCondition reads the headers itself, since the library passes them on only for uploads.
func targetCondition(ctx context.Context) store.Condition {
	value := func(name string) *string {
		return backend.GetPtrFromString(utils.TrimQuotes(string(httpOf(ctx).Request.Header.Peek(name))))
	}
	return writeCondition(value("If-Match"), value("If-None-Match"))
}

// CopyObject copies the data, unless it only replaces an object's metadata.
func (be *Backend) CopyObject(ctx context.Context, in s3response.CopyObjectInput) (s3response.CopyObjectOutput, error) {
	var copied store.Object
	err := be.in(ctx, *in.Bucket, func(b *store.Bucket) error {
		source, err := parseSource(in.CopySource, backend.PreConditions{IfMatch: in.CopySourceIfMatch, IfNoneMatch: in.CopySourceIfNoneMatch,
			IfModSince: in.CopySourceIfModifiedSince, IfUnmodeSince: in.CopySourceIfUnmodifiedSince})
		if err != nil {
			return err
		}
		return be.withSource(ctx, source, func(r *store.Reader) (err error) {
			copied, err = copyObject(ctx, b, &in, source, r)
			return err
		})
	})
	if err != nil {
		return s3response.CopyObjectOutput{}, err
	}
	result := &s3response.CopyObjectResult{ETag: quoted(copied.ETag), LastModified: &copied.Modified}
	result.ChecksumType = show(result, copied.Checksum)
	return s3response.CopyObjectOutput{CopyObjectResult: result}, nil
}

func copyObject(ctx context.Context, b *store.Bucket, in *s3response.CopyObjectInput, source copySource, r *store.Reader) (_ store.Object, err error) {
	key, meta, tags, cond := text(in.Key), r.Meta, r.Tags, targetCondition(ctx)
	replacesMeta := in.MetadataDirective == types.MetadataDirectiveReplace
	if replacesMeta {
		meta = metaOf(ctx, in.Metadata)
	} else {
		meta.Headers = maps.Clone(meta.Headers)
		delete(meta.Headers, "X-Amz-Website-Redirect-Location") // S3 does not copy it
	}
	if in.TaggingDirective == types.TaggingDirectiveReplace {
		if tags, err = parseTags(in.Tagging); err != nil {
			return store.Object{}, err
		}
	}
	algorithm := cmp.Or(text((*string)(&in.ChecksumAlgorithm)), r.Checksum.Algorithm)
	ontoItself := source.bucket == *in.Bucket && source.key == key
	switch {
	case ontoItself && !replacesMeta:
		return store.Object{}, s3err.GetAPIError(s3err.ErrInvalidCopyDest)
	case ontoItself && cond == nil && algorithm == r.Checksum.Algorithm:
		return b.SetMeta(key, meta, tags, source.check)
	case r.Size > store.MaxPartBytes:
		return store.Object{}, s3err.GetCopySourceObjectTooLargeErr(store.MaxPartBytes)
	}
	body, err := copyOf(r, 0, r.Size, algorithm)
	if err != nil {
		return store.Object{}, err
	}
	return b.Put(key, body, meta, tags, cond)
}

// UploadPartCopy makes a part of an object, or of a range of it.
func (be *Backend) UploadPartCopy(ctx context.Context, in *s3.UploadPartCopyInput) (out s3response.CopyPartResult, err error) {
	err = be.inUpload(ctx, in.Bucket, in.Key, in.UploadId, func(u *store.Upload) error {
		source, err := parseSource(in.CopySource, backend.PreConditions{IfMatch: in.CopySourceIfMatch, IfNoneMatch: in.CopySourceIfNoneMatch,
			IfModSince: in.CopySourceIfModifiedSince, IfUnmodeSince: in.CopySourceIfUnmodifiedSince})
		if err != nil {
			return err
		}
		return be.withSource(ctx, source, func(r *store.Reader) error {
			offset, length, err := backend.ParseCopySourceRange(r.Size, text(in.CopySourceRange))
			if err != nil {
				return err
			}
			length = min(length, r.Size-offset) // it counts one too many for a range without an end
			body, err := copyOf(r, offset, length, u.Checksum.Algorithm)
			if err != nil {
				return err
			}
			part, err := u.PutPart(*in.PartNumber, body)
			out.ETag, out.LastModified = quoted(part.ETag), part.Modified
			showPart(&out, u, part)
			return err
		})
	})
	return out, err
}
