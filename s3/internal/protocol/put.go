package protocol

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/backend"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

const maxDeletions = 1000

// PutObject stores an object.
func (be *Backend) PutObject(ctx context.Context, in s3response.PutObjectInput) (out s3response.PutObjectOutput, err error) {
	err = be.in(ctx, *in.Bucket, func(b *store.Bucket) error {
		tags, err := parseTags(in.Tagging)
		if err != nil {
			return err
		}
		body, err := summed(in.Body, *in.ContentLength, declared(&in, in.ChecksumAlgorithm))
		if err != nil {
			return err
		}
		o, err := b.Put(text(in.Key), body, metaOf(ctx, in.Metadata), tags, writeCondition(in.IfMatch, in.IfNoneMatch))
		if err != nil {
			return err
		}
		be.Meter.received.Add(uint64(o.Size))
		out.ETag, out.Size = *quoted(o.ETag), &o.Size
		out.ChecksumType = show(&out, o.Checksum)
		return nil
	})
	return out, err
}

// DeleteObject deletes one.
func (be *Backend) DeleteObject(ctx context.Context, in *s3.DeleteObjectInput) (*s3.DeleteObjectOutput, error) {
	conditions := backend.ObjectDeletePreconditions{IfMatch: in.IfMatch, IfMatchLastModTime: in.IfMatchLastModifiedTime, IfMatchSize: in.IfMatchSize}
	return &s3.DeleteObjectOutput{}, be.in(ctx, *in.Bucket, func(b *store.Bucket) error {
		if err := checkVersion(text(in.VersionId)); err != nil {
			return err
		}
		outcomes, err := b.Delete(store.Deletion{Key: text(in.Key), Condition: deleteCondition(conditions)})
		if err != nil {
			return err
		}
		return outcomes[0]
	})
}

// DeleteObjects deletes many, and reports on each.
func (be *Backend) DeleteObjects(ctx context.Context, in *s3.DeleteObjectsInput) (out s3response.DeleteResult, err error) {
	objects := in.Delete.Objects
	if len(objects) > maxDeletions {
		return out, s3err.GetAPIError(s3err.ErrMalformedXML)
	}
	var deletions []store.Deletion
	for _, o := range objects {
		d := store.Deletion{Key: text(o.Key), Condition: deleteCondition(backend.ObjectDeletePreconditions{
			IfMatch: backend.TrimEtag(o.ETag), IfMatchLastModTime: o.LastModifiedTime, IfMatchSize: o.Size})}
		if err := checkVersion(text(o.VersionId)); err != nil {
			d.Condition = func(*store.Object) error { return err }
		}
		deletions = append(deletions, d)
	}
	err = be.in(ctx, *in.Bucket, func(b *store.Bucket) error {
		outcomes, err := b.Delete(deletions...)
		for i, o := range objects {
			if failure, failed := be.s3Error(ctx, *in.Bucket, outcomes[i]).(s3err.S3Error); failed {
				e := failure.BaseError()
				out.Error = append(out.Error, types.Error{Key: o.Key, VersionId: o.VersionId, Code: &e.Code, Message: &e.Description})
			} else {
				out.Deleted = append(out.Deleted, types.DeletedObject{Key: o.Key, VersionId: o.VersionId})
			}
		}
		return err
	})
	return out, err
}
