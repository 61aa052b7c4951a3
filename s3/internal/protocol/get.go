package protocol

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/backend"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

// reading is what GET and HEAD ask for.
type reading struct {
	conditions   backend.PreConditions
	byteRange    string
	partNumber   *int32
	checksumMode types.ChecksumMode
}

// selection is the part of an object that answers a reading.
type selection struct {
	offset, length int64
	contentRange   *string
	partsCount     *int32
	tagCount       *int32
	checksum       store.Checksum
}

func (r reading) selectFrom(ctx context.Context, o *store.Object) (s selection, err error) {
	if err := checkRead(o, r.conditions); err != nil {
		httpOf(ctx).Response.Header.Set("ETag", *quoted(o.ETag))
		return s, err
	}
	if !rangeHolds(o, string(httpOf(ctx).Request.Header.Peek("If-Range"))) {
		r.byteRange = ""
	}
	partial := true
	if r.partNumber == nil {
		s.offset, s.length, partial, err = backend.ParseObjectRange(o.Size, r.byteRange)
	} else {
		s, err = selectPart(o, *r.partNumber)
	}
	if partial && s.length > 0 {
		s.contentRange = new(fmt.Sprintf("bytes %d-%d/%d", s.offset, s.offset+s.length-1, o.Size))
	}
	switch {
	case r.checksumMode != types.ChecksumModeEnabled:
	case r.partNumber != nil && len(o.PartSums) > 0:
		s.checksum = partChecksum(o, int(*r.partNumber))
	case s.length == o.Size:
		s.checksum = o.Checksum
	}
	if len(o.Tags) > 0 {
		s.tagCount = new(int32(len(o.Tags)))
	}
	return s, err
}

// rangeHolds evaluates If-Range, with which a client resumes a download.
func rangeHolds(o *store.Object, ifRange string) bool {
	return ifRange == "" || ifRange == *quoted(o.ETag) || ifRange == o.Modified.Format(http.TimeFormat)
}

// partChecksum returns the zero value unless it was kept.
func partChecksum(o *store.Object, number int) store.Checksum {
	if number < 1 || number > len(o.PartSums) {
		return store.Checksum{}
	}
	return store.Checksum{Algorithm: o.Checksum.Algorithm, Type: o.Checksum.Type, Value: o.PartSums[number-1]}
}

// selectPart takes an object without parts for its own first part.
func selectPart(o *store.Object, number int32) (s selection, _ error) {
	runs, count := o.Parts, int32(0)
	if len(runs) == 0 {
		runs = []store.Run{{Size: o.Size, Count: 1}}
	}
	for _, run := range runs {
		before := min(max(number-1-count, 0), run.Count)
		s.offset += int64(before) * run.Size
		if number > count && number <= count+run.Count {
			s.length = run.Size
		}
		count += run.Count
	}
	if number > count {
		return s, s3err.GetInvalidPartNumberRangeErr(count, number)
	}
	if len(o.Parts) > 0 {
		s.partsCount = &count
	}
	return s, nil
}

// HeadObject describes an object.
func (be *Backend) HeadObject(ctx context.Context, in *s3.HeadObjectInput) (*s3.HeadObjectOutput, error) {
	r := reading{byteRange: text(in.Range), partNumber: in.PartNumber, checksumMode: in.ChecksumMode,
		conditions: backend.PreConditions{IfMatch: in.IfMatch, IfNoneMatch: in.IfNoneMatch, IfModSince: in.IfModifiedSince,
			IfUnmodeSince: in.IfUnmodifiedSince}}
	o, err := be.head(ctx, in.Bucket, in.Key, in.VersionId)
	if err != nil {
		return nil, err
	}
	s, err := r.selectFrom(ctx, o)
	if err != nil {
		return nil, err
	}
	out := &s3.HeadObjectOutput{ETag: quoted(o.ETag), LastModified: &o.Modified, AcceptRanges: new("bytes"),
		ContentLength: &s.length, ContentRange: s.contentRange, PartsCount: s.partsCount, TagCount: s.tagCount,
		Metadata: o.User, StorageClass: types.StorageClassStandard,
		ContentType: header(o, "Content-Type"), ContentEncoding: header(o, "Content-Encoding"),
		ContentDisposition: header(o, "Content-Disposition"), ContentLanguage: header(o, "Content-Language"),
		CacheControl: header(o, "Cache-Control"), ExpiresString: header(o, "Expires"),
		WebsiteRedirectLocation: header(o, "X-Amz-Website-Redirect-Location")}
	out.ChecksumType = show(out, s.checksum)
	return out, nil
}

func (be *Backend) head(ctx context.Context, bucket, key, version *string) (*store.Object, error) {
	var o store.Object
	return &o, be.in(ctx, *bucket, func(b *store.Bucket) (err error) {
		o, err = b.Head(text(key))
		return cmp.Or(checkVersion(text(version)), err)
	})
}

// GetObject returns an object's data, which is read while it is sent.
func (be *Backend) GetObject(ctx context.Context, in *s3.GetObjectInput) (*s3.GetObjectOutput, error) {
	r := reading{byteRange: text(in.Range), partNumber: in.PartNumber, checksumMode: in.ChecksumMode,
		conditions: backend.PreConditions{IfMatch: in.IfMatch, IfNoneMatch: in.IfNoneMatch, IfModSince: in.IfModifiedSince,
			IfUnmodeSince: in.IfUnmodifiedSince}}
	body, err := be.download(ctx, *in.Bucket, text(in.Key), text(in.VersionId))
	if err != nil {
		return nil, be.s3Error(ctx, *in.Bucket, err)
	}
	o := &body.reader.Object
	s, err := r.selectFrom(ctx, o)
	if err == nil {
		err = body.begin(s.offset, s.length)
	}
	if err != nil {
		body.release()
		return nil, be.s3Error(ctx, *in.Bucket, err)
	}
	out := &s3.GetObjectOutput{Body: body, ETag: quoted(o.ETag), LastModified: &o.Modified, AcceptRanges: new("bytes"),
		ContentLength: &s.length, ContentRange: s.contentRange, PartsCount: s.partsCount, TagCount: s.tagCount,
		Metadata: o.User, StorageClass: types.StorageClassStandard,
		ContentType: header(o, "Content-Type"), ContentEncoding: header(o, "Content-Encoding"),
		ContentDisposition: header(o, "Content-Disposition"), ContentLanguage: header(o, "Content-Language"),
		CacheControl: header(o, "Cache-Control"), ExpiresString: header(o, "Expires"),
		WebsiteRedirectLocation: header(o, "X-Amz-Website-Redirect-Location")}
	out.ChecksumType = show(out, s.checksum)
	return out, nil
}

// GetObjectAttributes describes an object, with a page of its parts.
func (be *Backend) GetObjectAttributes(ctx context.Context, in *s3.GetObjectAttributesInput) (out s3response.GetObjectAttributesResponse, _ error) {
	o, err := be.head(ctx, in.Bucket, in.Key, in.VersionId)
	if err != nil {
		return out, err
	}
	out.ETag, out.ObjectSize, out.LastModified, out.StorageClass = &o.ETag, &o.Size, &o.Modified, types.StorageClassStandard
	if o.Checksum.Value != "" {
		out.Checksum = &types.Checksum{}
		out.Checksum.ChecksumType = show(out.Checksum, o.Checksum)
	}
	if len(o.Parts) == 0 {
		return out, nil
	}
	after, err := strconv.Atoi(cmp.Or(text(in.PartNumberMarker), "0"))
	if err != nil || after < 0 || in.MaxParts == nil {
		return out, badRequest("InvalidArgument", "x-amz-part-number-marker and x-amz-max-parts must be numbers from 0 up.")
	}
	page, count := pageOfParts(o, after, int(*in.MaxParts))
	out.ObjectParts = &page
	httpOf(ctx).SetUserValue(partsCountKey{}, count)
	return out, nil
}

func pageOfParts(o *store.Object, after, limit int) (page s3response.ObjectParts, count int) {
	page = s3response.ObjectParts{PartNumberMarker: after, MaxParts: limit}
	for _, run := range o.Parts {
		for range run.Count {
			count++
			if count <= after || len(page.Parts) == limit {
				continue
			}
			part := types.ObjectPart{PartNumber: new(int32(count)), Size: &run.Size}
			show(&part, partChecksum(o, count))
			page.Parts = append(page.Parts, part)
			page.NextPartNumberMarker = count
		}
	}
	page.IsTruncated = count-after > limit
	return page, count
}
