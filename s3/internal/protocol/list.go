package protocol

import (
	"context"
	"encoding/base64"
	"net/url"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/backend"
	"github.com/versity/versitygw/s3response"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

// encoding is how a listing shows names. XML cannot hold all that a file can have.
type encoding types.EncodingType

func encodingOf(ctx context.Context) encoding {
	if string(httpOf(ctx).QueryArgs().Peek("encoding-type")) == string(types.EncodingTypeUrl) {
		return encoding(types.EncodingTypeUrl)
	}
	return ""
}

var likeS3 = strings.NewReplacer("+", "%20", "%2F", "/")

func (e encoding) of(name string) string {
	if e == "" {
		return name
	}
	return likeS3.Replace(url.QueryEscape(name))
}

func (e encoding) optional(name string) *string { return backend.GetPtrFromString(e.of(name)) }

// echoed returns nil unless the request has that parameter, which may be empty.
func echoed(ctx context.Context, parameter, value string) *string {
	if !httpOf(ctx).QueryArgs().Has(parameter) {
		return nil
	}
	return &value
}

// listing is a page for one user.
type listing struct {
	store.Page
	user registry.User
}

func (be *Backend) list(ctx context.Context, bucket string, q store.Query, list func(*store.Bucket, store.Query) (store.Page, error)) (l listing, err error) {
	err = be.in(ctx, bucket, func(b *store.Bucket) error {
		if l.user, err = be.userOf(ctx); err != nil {
			return err
		}
		l.Page, err = list(b, q)
		return err
	})
	return l, err
}

// ownerFor knows only the name of the user who asks. The gateway's host need not know any.
func ownerFor(user registry.User, uid uint32) s3response.Owner {
	if uid == user.UID {
		return s3response.Owner{ID: ownerID(uid), DisplayName: user.Name}
	}
	return s3response.Owner{ID: ownerID(uid), DisplayName: ownerID(uid)}
}

func (e encoding) rows(page listing, withOwner bool) (objects []s3response.Object, prefixes []types.CommonPrefix) {
	objects = make([]s3response.Object, 0, len(page.Objects))
	for i := range page.Objects {
		o := &page.Objects[i]
		row := s3response.Object{Key: new(e.of(o.Key)), ETag: quoted(o.ETag), Size: &o.Size, LastModified: &o.Modified,
			StorageClass: types.ObjectStorageClassStandard, ChecksumType: types.ChecksumType(o.Checksum.Type)}
		if o.Checksum.Algorithm != "" {
			row.ChecksumAlgorithm = []types.ChecksumAlgorithm{types.ChecksumAlgorithm(o.Checksum.Algorithm)}
		}
		if withOwner {
			owner := ownerFor(page.user, o.UID)
			row.Owner = &types.Owner{ID: &owner.ID, DisplayName: &owner.DisplayName}
		}
		objects = append(objects, row)
	}
	for _, prefix := range page.Prefixes {
		prefixes = append(prefixes, types.CommonPrefix{Prefix: new(e.of(prefix))})
	}
	return objects, prefixes
}

// ListObjects returns a page.
func (be *Backend) ListObjects(ctx context.Context, in *s3.ListObjectsInput) (s3response.ListObjectsResult, error) {
	q := store.Query{Prefix: text(in.Prefix), Delimiter: text(in.Delimiter), After: text(in.Marker), Max: int(*in.MaxKeys)}
	page, err := be.list(ctx, *in.Bucket, q, (*store.Bucket).ListByMarker)
	e := encodingOf(ctx)
	out := s3response.ListObjectsResult{Name: in.Bucket, Prefix: new(e.of(q.Prefix)), Delimiter: e.optional(q.Delimiter),
		Marker: new(e.of(q.After)), MaxKeys: in.MaxKeys, IsTruncated: &page.Truncated, EncodingType: types.EncodingType(e)}
	out.Contents, out.CommonPrefixes = e.rows(page, true)
	if page.Truncated {
		out.NextMarker = e.optional(page.Last)
	}
	return out, err
}

// ListObjectsV2 returns a page. Its token says when the listing began, so that a directory that
// changes meanwhile is not sorted again.
func (be *Backend) ListObjectsV2(ctx context.Context, in *s3.ListObjectsV2Input) (s3response.ListObjectsV2Result, error) {
	q := store.Query{Prefix: text(in.Prefix), Delimiter: text(in.Delimiter), After: text(in.StartAfter), Max: int(*in.MaxKeys)}
	if token := text(in.ContinuationToken); token != "" && !resume(&q, token) {
		return s3response.ListObjectsV2Result{}, badRequest("InvalidArgument", "The continuation token provided is incorrect")
	}
	page, err := be.list(ctx, *in.Bucket, q, (*store.Bucket).List)
	e := encodingOf(ctx)
	out := s3response.ListObjectsV2Result{Name: in.Bucket, Prefix: new(e.of(q.Prefix)), Delimiter: e.optional(q.Delimiter),
		StartAfter:        echoed(ctx, "start-after", e.of(text(in.StartAfter))),
		ContinuationToken: echoed(ctx, "continuation-token", text(in.ContinuationToken)),
		MaxKeys:           in.MaxKeys, IsTruncated: &page.Truncated, EncodingType: types.EncodingType(e),
		KeyCount: new(int32(len(page.Objects) + len(page.Prefixes)))}
	out.Contents, out.CommonPrefixes = e.rows(page, aws.ToBool(in.FetchOwner))
	if page.Truncated {
		out.NextContinuationToken = new(tokenAfter(page.Page))
	}
	return out, err
}

func tokenAfter(page store.Page) string {
	return base64.RawURLEncoding.EncodeToString([]byte(page.Began.Store + " " + strconv.FormatUint(page.Began.Clock, 10) + " " + page.Last))
}

// resume trusts the token. A forged one can only hide new keys from its sender.
func resume(q *store.Query, token string) (valid bool) {
	decoded, err := base64.RawURLEncoding.DecodeString(token)
	fields := strings.SplitN(string(decoded), " ", 3)
	if err != nil || len(fields) != 3 {
		return false
	}
	q.Began.Store, q.After = fields[0], max(q.After, fields[2])
	q.Began.Clock, err = strconv.ParseUint(fields[1], 10, 64)
	return err == nil
}

// ListMultipartUploads returns a page of the uploads that the user has begun or pays for.
func (be *Backend) ListMultipartUploads(ctx context.Context, in *s3.ListMultipartUploadsInput) (s3response.ListMultipartUploadsResult, error) {
	out := s3response.ListMultipartUploadsResult{Bucket: *in.Bucket, Prefix: *in.Prefix, Delimiter: *in.Delimiter,
		KeyMarker: *in.KeyMarker, UploadIDMarker: *in.UploadIdMarker, MaxUploads: int(*in.MaxUploads)}
	err := be.in(ctx, *in.Bucket, func(b *store.Bucket) error {
		user, err := be.userOf(ctx)
		if err != nil {
			return err
		}
		uploads, err := b.Uploads()
		fillUploads(&out, uploads, user)
		encodingOf(ctx).applyTo(&out)
		return err
	})
	return out, err
}

func (e encoding) applyTo(out *s3response.ListMultipartUploadsResult) {
	out.EncodingType = string(e)
	for _, name := range []*string{&out.Prefix, &out.Delimiter, &out.KeyMarker, &out.NextKeyMarker} {
		*name = e.of(*name)
	}
	for i, u := range out.Uploads {
		out.Uploads[i].Key = e.of(u.Key)
	}
	for i, common := range out.CommonPrefixes {
		out.CommonPrefixes[i].Prefix = e.of(common.Prefix)
	}
}

// fillUploads does not need the upload of the marker to exist: clients abort uploads while they list.
func fillUploads(out *s3response.ListMultipartUploadsResult, uploads []store.UploadInfo, user registry.User) {
	lastKey, lastID := out.KeyMarker, out.UploadIDMarker
	for _, u := range uploads {
		rest, matches := strings.CutPrefix(u.Key, out.Prefix)
		key, id := u.Key, u.ID
		if i := strings.Index(rest, out.Delimiter); matches && out.Delimiter != "" && i >= 0 {
			key, id = out.Prefix+rest[:i]+out.Delimiter, ""
		}
		follows := key > lastKey || key == lastKey && lastID != "" && id > lastID
		if !matches || !follows {
			continue
		}
		if len(out.Uploads)+len(out.CommonPrefixes) >= out.MaxUploads {
			out.IsTruncated, out.NextKeyMarker, out.NextUploadIDMarker = out.MaxUploads > 0, lastKey, lastID
			return
		}
		lastKey, lastID = key, id
		if id == "" {
			out.CommonPrefixes = append(out.CommonPrefixes, s3response.CommonPrefix{Prefix: key})
			continue
		}
		owner := ownerFor(user, u.UID)
		out.Uploads = append(out.Uploads, s3response.Upload{Key: key, UploadID: id, Initiated: u.Initiated, StorageClass: types.StorageClassStandard,
			Owner: owner, Initiator: s3response.Initiator(owner),
			ChecksumAlgorithm: types.ChecksumAlgorithm(u.Checksum.Algorithm), ChecksumType: types.ChecksumType(u.Checksum.Type)})
	}
}
