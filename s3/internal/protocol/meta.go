package protocol

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/versity/versitygw/backend"
	"github.com/versity/versitygw/s3err"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

const maxTags = 10

// keptHeaders are those of an upload that a download returns.
var keptHeaders = []string{"Content-Type", "Content-Encoding", "Content-Disposition", "Content-Language", "Cache-Control", "Expires",
	"X-Amz-Website-Redirect-Location"}

// metaOf returns what a request says about its object.
func metaOf(ctx context.Context, user map[string]string) store.Meta {
	meta := store.Meta{Headers: map[string]string{}, User: map[string]string{}}
	for raw, value := range httpOf(ctx).QueryArgs().All() { // of a presigned URL
		if name, isMeta := strings.CutPrefix(strings.ToLower(string(raw)), "x-amz-meta-"); isMeta {
			meta.User[name] = string(value)
		}
	}
	maps.Copy(meta.User, user)
	for _, name := range keptHeaders {
		value := string(httpOf(ctx).Request.Header.Peek(name))
		if name == "Content-Encoding" { // aws-chunked is that of the request only
			isChunked := func(coding string) bool { return strings.TrimSpace(coding) == "aws-chunked" }
			value = strings.TrimSpace(strings.Join(slices.DeleteFunc(strings.Split(value, ","), isChunked), ","))
		}
		if value != "" {
			meta.Headers[name] = value
		}
	}
	return meta
}

func header(o *store.Object, name string) *string {
	value := o.Headers[name]
	switch {
	case value != "" || name != "Content-Type":
		return backend.GetPtrFromString(value)
	case strings.HasSuffix(o.Key, "/"):
		return new(backend.DirContentType)
	}
	return new("binary/octet-stream")
}

func parseTags(query *string) (map[string]string, error) {
	tags, err := backend.ParseObjectTags(text(query))
	if len(tags) > maxTags {
		return nil, s3err.GetAPIError(s3err.ErrObjectTaggingLimited)
	}
	return tags, err
}

// GetObjectTagging returns the tags.
func (be *Backend) GetObjectTagging(ctx context.Context, bucket, key, version string) (map[string]string, error) {
	tags := map[string]string{}
	return tags, be.in(ctx, bucket, func(b *store.Bucket) error {
		if err := checkVersion(version); err != nil {
			return err
		}
		o, err := b.Head(text(&key))
		maps.Copy(tags, o.Tags)
		return err
	})
}

// PutObjectTagging replaces them.
func (be *Backend) PutObjectTagging(ctx context.Context, bucket, key, version string, tags map[string]string) error {
	return be.in(ctx, bucket, func(b *store.Bucket) error {
		if err := checkVersion(version); err != nil {
			return err
		}
		return b.SetTags(text(&key), tags)
	})
}

// DeleteObjectTagging removes them.
func (be *Backend) DeleteObjectTagging(ctx context.Context, bucket, key, version string) error {
	return be.PutObjectTagging(ctx, bucket, key, version, nil)
}
