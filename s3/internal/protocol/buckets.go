package protocol

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

func ownerID(uid uint32) string { return strconv.FormatUint(uint64(uid), 10) }

// ListBuckets lists those whose directories the user can enter.
func (be *Backend) ListBuckets(ctx context.Context, in s3response.ListBucketsInput) (out s3response.ListAllMyBucketsResult, _ error) {
	user, err := be.userOf(ctx)
	if err != nil {
		return out, be.s3Error(ctx, "", err)
	}
	buckets, err := be.store.Registry.Buckets()
	if err != nil {
		return out, be.s3Error(ctx, "", err)
	}
	out.Owner, out.Prefix = s3response.CanonicalUser{ID: ownerID(user.UID), DisplayName: user.Name}, in.Prefix
	listed := &out.Buckets.Bucket
	for _, named := range buckets {
		if named.Name <= in.ContinuationToken || !strings.HasPrefix(named.Name, in.Prefix) {
			continue
		}
		b, err := be.store.Open(named.Name, user.Creds())
		if errors.Is(err, store.ErrNoBucket) || errors.Is(err, syscall.EACCES) {
			continue
		}
		if err != nil {
			return out, be.s3Error(ctx, named.Name, err)
		}
		b.Close()
		if n := len(*listed); n > 0 && n >= int(in.MaxBuckets) {
			out.ContinuationToken = (*listed)[n-1].Name
			break
		}
		*listed = append(*listed, s3response.ListAllMyBucketsEntry{Name: named.Name, CreationDate: named.Created})
	}
	return out, nil
}

func (be *Backend) check(ctx context.Context, bucket string) error {
	return be.in(ctx, bucket, func(*store.Bucket) error { return nil })
}

// HeadBucket succeeds if the user can enter the directory.
func (be *Backend) HeadBucket(ctx context.Context, in *s3.HeadBucketInput) (*s3.HeadBucketOutput, error) {
	return &s3.HeadBucketOutput{}, be.check(ctx, *in.Bucket)
}

// CreateBucket makes none. Many clients try it first, and go on if the bucket is theirs already.
func (be *Backend) CreateBucket(ctx context.Context, in *s3.CreateBucketInput, _ []byte) error {
	_, err := be.store.Registry.Bucket(text(in.Bucket))
	if errors.Is(err, registry.ErrNotFound) {
		return denied("Access Denied: an administrator adds buckets, with capstan s3 bucket add")
	}
	if err := be.check(ctx, *in.Bucket); err != nil {
		return err
	}
	return s3err.GetBucketErr(s3err.ErrBucketAlreadyOwnedByYou, *in.Bucket)
}

// GetBucketVersioning says that it was never enabled.
func (be *Backend) GetBucketVersioning(ctx context.Context, bucket string) (s3response.GetBucketVersioningOutput, error) {
	if !httpOf(ctx).IsGet() { // the library asks before each upload
		return s3response.GetBucketVersioningOutput{}, nil
	}
	return s3response.GetBucketVersioningOutput{}, be.check(ctx, bucket)
}

// The library asks for the following in many requests, also before it has checked a signature. The
// answers are the same for every name, and admit no anonymous request.

const bucketOwner = "capstan"

var noGrants = []byte(`{"Owner":"` + bucketOwner + `"}`)

// GetBucketAcl returns one without grants. The library asks for it between the check of a signature and
// the parsing of a document, so this is also the place to refuse a costly one.
func (be *Backend) GetBucketAcl(ctx context.Context, in *s3.GetBucketAclInput) ([]byte, error) {
	if request := httpOf(ctx); request.IsGet() && request.QueryArgs().Has("acl") {
		return noGrants, be.check(ctx, *in.Bucket)
	}
	return noGrants, checkPosted(httpOf(ctx))
}

// GetBucketPolicy says that there is none.
func (*Backend) GetBucketPolicy(context.Context, string) ([]byte, error) {
	return nil, s3err.GetAPIError(s3err.ErrNoSuchBucketPolicy)
}

// GetBucketCors says that there is none.
func (*Backend) GetBucketCors(context.Context, string) ([]byte, error) {
	return nil, s3err.GetAPIError(s3err.ErrNoSuchCORSConfiguration)
}

// GetObjectLockConfiguration says that there is none.
func (*Backend) GetObjectLockConfiguration(context.Context, string) ([]byte, error) {
	return nil, s3err.GetAPIError(s3err.ErrObjectLockConfigurationNotFound)
}
