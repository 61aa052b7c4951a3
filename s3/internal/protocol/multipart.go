package protocol

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"
	"github.com/versity/versitygw/s3response"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

func (be *Backend) inUpload(ctx context.Context, bucket, key, id *string, op func(*store.Upload) error) error {
	return be.in(ctx, *bucket, func(b *store.Bucket) error {
		u, err := b.Upload(text(key), text(id))
		if err != nil {
			return err
		}
		return op(u)
	})
}

// showPart shows a part's checksum if its upload has asked for one.
func showPart[T any](message *T, u *store.Upload, part store.Part) {
	if u.Checksum.Algorithm != "" {
		show(message, part.Checksum)
	}
}

// CreateMultipartUpload begins one.
func (be *Backend) CreateMultipartUpload(ctx context.Context, in s3response.CreateMultipartUploadInput) (s3response.InitiateMultipartUploadResult, error) {
	out := s3response.InitiateMultipartUploadResult{Bucket: *in.Bucket, Key: *in.Key}
	err := be.in(ctx, *in.Bucket, func(b *store.Bucket) error {
		tags, err := parseTags(in.Tagging)
		if err != nil {
			return err
		}
		kind := store.Checksum{Algorithm: string(in.ChecksumAlgorithm), Type: string(in.ChecksumType)}
		out.UploadId, err = b.BeginUpload(text(in.Key), metaOf(ctx, in.Metadata), tags, kind)
		return err
	})
	return out, err
}

// UploadPart stores a part with the checksum that its upload needs, whichever the client has sent.
func (be *Backend) UploadPart(ctx context.Context, in *s3.UploadPartInput) (*s3.UploadPartOutput, error) {
	out := &s3.UploadPartOutput{}
	return out, be.inUpload(ctx, in.Bucket, in.Key, in.UploadId, func(u *store.Upload) error {
		sent, kind := declared(in, in.ChecksumAlgorithm), u.Checksum
		switch {
		case sent.Algorithm == "" && kind.Type == composite:
			return s3err.GetChecksumTypeMismatchErr(types.ChecksumAlgorithm(kind.Algorithm), "null")
		case sent.Algorithm == "":
			sent.Algorithm = kind.Algorithm
		case kind.Algorithm != "" && sent.Algorithm != kind.Algorithm:
			return s3err.GetChecksumTypeMismatchErr(types.ChecksumAlgorithm(kind.Algorithm), types.ChecksumAlgorithm(sent.Algorithm))
		}
		verified, err := summed(in.Body, *in.ContentLength, sent)
		body := verified
		if err == nil && kind.Algorithm == "" && sent.Algorithm != "" && sent.Algorithm != defaultAlgorithm {
			body, err = summed(verified.Reader, verified.Size, store.Checksum{})
		}
		if err != nil {
			return err
		}
		part, err := u.PutPart(*in.PartNumber, body)
		if err != nil {
			return err
		}
		be.Meter.received.Add(uint64(part.Size))
		out.ETag = quoted(part.ETag)
		if sent.Algorithm != "" {
			show(out, verified.Checksum())
		}
		return nil
	})
}

// AbortMultipartUpload removes one.
func (be *Backend) AbortMultipartUpload(ctx context.Context, in *s3.AbortMultipartUploadInput) error {
	return be.inUpload(ctx, in.Bucket, in.Key, in.UploadId, func(u *store.Upload) error {
		if at := in.IfMatchInitiatedTime; at != nil && at.Unix() != u.Initiated.Unix() {
			return s3err.GetPreconditionFailedErr(s3err.ConditionIfMatchInitiatedTime)
		}
		return u.Abort()
	})
}

// ListParts returns a page of the parts.
func (be *Backend) ListParts(ctx context.Context, in *s3.ListPartsInput) (s3response.ListPartsResult, error) {
	out := s3response.ListPartsResult{Bucket: *in.Bucket, Key: *in.Key, UploadID: *in.UploadId, MaxParts: int(*in.MaxParts),
		StorageClass: types.StorageClassStandard}
	err := be.inUpload(ctx, in.Bucket, in.Key, in.UploadId, func(u *store.Upload) (err error) {
		if marker := text(in.PartNumberMarker); marker != "" {
			if out.PartNumberMarker, err = strconv.Atoi(marker); err != nil {
				return s3err.GetInvalidArgMaxLimiter("part-number-marker", marker)
			}
		}
		parts, more, err := u.Parts(int32(min(out.PartNumberMarker, math.MaxInt32)), out.MaxParts)
		out.IsTruncated = more
		out.ChecksumAlgorithm, out.ChecksumType = types.ChecksumAlgorithm(u.Checksum.Algorithm), types.ChecksumType(u.Checksum.Type)
		for _, p := range parts {
			shown := s3response.Part{PartNumber: int(p.Number), LastModified: p.Modified, ETag: *quoted(p.ETag), Size: p.Size}
			showPart(&shown, u, p)
			out.Parts, out.NextPartNumberMarker = append(out.Parts, shown), shown.PartNumber
		}
		return err
	})
	return out, err
}

// CompleteMultipartUpload makes the object.
func (be *Backend) CompleteMultipartUpload(ctx context.Context, in *s3.CompleteMultipartUploadInput) (out s3response.CompleteMultipartUploadResult, version string, err error) {
	req := store.Completion{Key: text(in.Key), ID: text(in.UploadId), Condition: writeCondition(in.IfMatch, in.IfNoneMatch),
		Checksum: func(u store.UploadInfo, parts []store.Part) (store.Checksum, error) {
			return verifyCompletion(in, u, parts)
		}}
	for _, p := range in.MultipartUpload.Parts {
		switch {
		case p.PartNumber == nil || p.ETag == nil:
			return out, "", s3err.GetAPIError(s3err.ErrMalformedXML)
		case *p.PartNumber < 1:
			return out, "", s3err.GetInvalidArgumentErr(s3err.InvalidArgCompleteMpPartNumber, fmt.Sprint(*p.PartNumber))
		}
		req.Parts = append(req.Parts, store.PartRef{Number: *p.PartNumber, ETag: strings.Trim(*p.ETag, `"`)})
	}
	err = be.in(ctx, *in.Bucket, func(b *store.Bucket) error {
		o, err := b.Complete(req)
		out.Bucket, out.Key, out.ETag = in.Bucket, in.Key, quoted(o.ETag)
		if kind := show(&out, o.Checksum); kind != "" {
			out.ChecksumType = &kind
		}
		return err
	})
	return out, "", err
}

// verifyCompletion compares all that a completion says with what was uploaded.
func verifyCompletion(in *s3.CompleteMultipartUploadInput, u store.UploadInfo, parts []store.Part) (none store.Checksum, _ error) {
	if in.ChecksumType != "" && string(in.ChecksumType) != u.Checksum.Type {
		if u.Checksum.Type == "" {
			return none, s3err.GetChecksumTypeMismatchOnMpErr("null")
		}
		return none, s3err.GetChecksumTypeMismatchOnMpErr(types.ChecksumType(u.Checksum.Type))
	}
	var size int64
	for i, p := range parts {
		size += p.Size
		if err := verifyPart(checksumsIn(&in.MultipartUpload.Parts[i]), u, p); err != nil {
			return none, err
		}
	}
	if in.MpuObjectSize != nil && *in.MpuObjectSize != size {
		return none, s3err.GetIncorrectMpObjectSizeErr(size, *in.MpuObjectSize)
	}
	sum, err := combine(u.Checksum, parts)
	if err != nil {
		return none, err
	}
	withoutCount, _, _ := strings.Cut(sum.Value, "-")
	for _, sent := range checksumsIn(in) {
		comparable := sent.Algorithm == sum.Algorithm || u.Checksum.Algorithm != ""
		if comparable && sent.Value != sum.Value && sent.Value != withoutCount {
			return none, s3err.GetChecksumBadDigestErr(types.ChecksumAlgorithm(sum.Algorithm))
		}
	}
	return sum, nil
}

func verifyPart(sent []store.Checksum, u store.UploadInfo, p store.Part) error {
	switch {
	case len(sent) > 1:
		return badRequest("InvalidArgument", fmt.Sprintf("Part %d has more than one checksum.", p.Number))
	case len(sent) == 0 && u.Checksum.Type == composite:
		return badRequest("InvalidRequest", fmt.Sprintf("The upload has %s checksums, and the request lacks that of part %d.",
			u.Checksum.Algorithm, p.Number))
	case len(sent) == 0, u.Checksum.Algorithm == "" && sent[0].Algorithm != p.Checksum.Algorithm: // verified with the part, and not kept
		return nil
	case !utils.IsValidChecksum(sent[0].Value, types.ChecksumAlgorithm(sent[0].Algorithm)):
		return s3err.GetInvalidArgumentErr(s3err.InvalidArgChecksumPart, sent[0].Value)
	case sent[0].Algorithm != p.Checksum.Algorithm:
		return badRequest("BadDigest", fmt.Sprintf("The %s you specified for part %d did not match what we received.",
			strings.ToLower(sent[0].Algorithm), p.Number))
	case sent[0].Value != p.Checksum.Value:
		return s3err.GetInvalidPartErr(u.ID, p.Number, p.ETag)
	}
	return nil
}
