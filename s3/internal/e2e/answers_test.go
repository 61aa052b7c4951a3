package e2e

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit"
)

func wantText(t *testing.T, got string, pieces ...string) {
	t.Helper()
	for _, piece := range pieces {
		if !strings.Contains(got, piece) {
			t.Errorf("want %q in %q", piece, got)
		}
	}
}

func TestARefusalPrecedesTheBody(t *testing.T) {
	gateway := startGateway(t)
	b := newBucket(t, gateway)
	_, err := b.put("limited/", nil)
	must(t, err)
	must(t, unix.Setxattr(filepath.Join(b.dir, "limited"), "ceph.quota.max_bytes", []byte("1000000"), 0))
	must(t, os.Mkdir(filepath.Join(b.dir, "roots"), 0o755))
	expect, body, root := map[string]string{"Expect": "100-continue"}, strings.Repeat("x", 16<<20), "/"+*b.name
	for target, code := range map[string]string{root + "/roots/k": "AccessDenied", root + "/limited/k": "QuotaExceeded", "/none/k": "NoSuchBucket"} {
		waits := rawRequest{method: "PUT", target: target, headers: expect, length: int64(len(body))}
		wantText(t, readResponse(t, waits.begin(t, gateway)), code)
		wantText(t, rawRequest{method: "PUT", target: target, body: body}.send(t, gateway), code) // it reads after it has sent all
	}
	const document = "<Tagging><TagSet></TagSet></Tagging>"
	for _, target := range []string{root + "/k", root + "/k?tagging"} {
		conn := rawRequest{method: "PUT", target: target, headers: expect, length: int64(len(document))}.begin(t, gateway)
		wantText(t, readResponse(t, conn), "100 Continue")
		_, err := io.WriteString(conn, document)
		must(t, err)
		wantText(t, readResponse(t, conn), "200 OK")
	}
	wantFile(t, filepath.Join(b.dir, "k"), []byte(document))
}

func TestHealthFailsWithTheGatewaysKey(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "s3.conf")
	must(t, os.Mkdir(filepath.Join(mountPoint, "revoked"), 0o755)) // so that no other test waits for its caps
	_, err := cluster.Capstan("auth", "create", "revoked", "--path", "/revoked", "--out", conf)
	must(t, err)
	gateway, err := cluster.Gateway("--conf", conf)
	must(t, err)
	defer func() { must(t, gateway.Stop(unix.SIGKILL)) }()
	answers := func(status int) bool { return fetch(t, gateway.URL+"/_health") == http.StatusText(status) }
	testkit.Await(t, "it is healthy", func() bool { return answers(http.StatusOK) })
	_, err = cluster.Capstan("auth", "revoke", "revoked")
	must(t, err)
	testkit.Await(t, "it is unhealthy", func() bool { return answers(http.StatusServiceUnavailable) })
}

func TestParametersAreHonoured(t *testing.T) {
	gateway := startGateway(t)
	b := newBucket(t, gateway)
	get := func(target string, headers map[string]string) string {
		return rawRequest{method: "GET", target: "/" + *b.name + target, headers: headers}.send(t, gateway)
	}
	wantText(t, rawRequest{method: "PUT", target: "/" + *b.name + "/k?x-amz-meta-run=7", body: "data"}.send(t, gateway), "200 OK")
	head, err := b.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: b.name, Key: new("k")})
	must(t, err)
	wantText(t, head.Metadata["run"], "7")
	wantText(t, get("", nil), "<Prefix></Prefix>", "<Marker></Marker>", "<DisplayName>"+userKey.Name+"<")
	wantText(t, get("?list-type=2&continuation-token=", nil), "<Prefix></Prefix>", "<ContinuationToken></ContinuationToken>")
	wantText(t, get("/k", map[string]string{"Range": "bytes=2-", "If-Range": *head.ETag}), "206 Partial Content ta")
	wantText(t, get("/k", map[string]string{"Range": "bytes=2-", "If-Range": `"older"`}), "200 OK data")
	_, err = b.CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{Bucket: b.name, Key: new("a b")})
	must(t, err)
	wantText(t, get("?uploads&encoding-type=url", nil), "<Key>a%20b<", "<Initiator><ID>70001<")

	batch := &types.Delete{Quiet: new(true), Objects: []types.ObjectIdentifier{{Key: new("k"), LastModifiedTime: head.LastModified}, {Key: new("a//b")}}}
	_, err = b.DeleteObjects(t.Context(), &s3.DeleteObjectsInput{Bucket: b.name, Delete: batch})
	wantText(t, codeOf(err), "NotImplemented")
	batch.Objects[0].LastModifiedTime = nil
	quiet, err := b.DeleteObjects(t.Context(), &s3.DeleteObjectsInput{Bucket: b.name, Delete: batch})
	must(t, err)
	if len(quiet.Deleted) != 0 || len(quiet.Errors) != 1 {
		t.Errorf("a quiet deletion reports %d keys and %d errors", len(quiet.Deleted), len(quiet.Errors))
	}
	wantText(t, get("/k", nil), "NoSuchKey")
}

func TestAnObjectShowsItsParts(t *testing.T) {
	b, ctx, key := newBucket(t, startGateway(t)), t.Context(), new("k")
	const algorithm = types.ChecksumAlgorithmCrc32
	upload, err := b.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: b.name, Key: key, ChecksumAlgorithm: algorithm})
	must(t, err)
	var all types.CompletedMultipartUpload
	for i, size := range []int{5 << 20, 100} {
		number := new(int32(i + 1))
		part, err := b.UploadPart(ctx, &s3.UploadPartInput{Bucket: b.name, Key: key, UploadId: upload.UploadId, PartNumber: number,
			ChecksumAlgorithm: algorithm, Body: bytes.NewReader(randomBytes(t, size))})
		must(t, err)
		all.Parts = append(all.Parts, types.CompletedPart{PartNumber: number, ETag: part.ETag, ChecksumCRC32: part.ChecksumCRC32})
	}
	_, err = b.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: b.name, Key: key, UploadId: upload.UploadId, MultipartUpload: &all})
	must(t, err)
	var marker *string
	for i, sent := range all.Parts {
		head, err := b.HeadObject(ctx, &s3.HeadObjectInput{Bucket: b.name, Key: key, PartNumber: sent.PartNumber, ChecksumMode: types.ChecksumModeEnabled})
		must(t, err)
		wantText(t, aws.ToString(head.ChecksumCRC32), *sent.ChecksumCRC32)
		out, err := b.GetObjectAttributes(ctx, &s3.GetObjectAttributesInput{Bucket: b.name, Key: key, MaxParts: new(int32(1)), PartNumberMarker: marker,
			ObjectAttributes: []types.ObjectAttributes{types.ObjectAttributesObjectParts}})
		must(t, err)
		page := out.ObjectParts
		if page == nil || aws.ToInt32(page.TotalPartsCount) != 2 || len(page.Parts) != 1 || *page.IsTruncated != (i == 0) || *page.Parts[0].Size != *head.ContentLength {
			t.Fatalf("page %d of the parts: %+v", i, page)
		}
		wantText(t, aws.ToString(page.Parts[0].ChecksumCRC32), *sent.ChecksumCRC32)
		marker = page.NextPartNumberMarker
	}
}
