package e2e

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/s3/internal/rig"
)

type staticKey registry.Key

func (k staticKey) Retrieve(context.Context) (aws.Credentials, error) {
	return aws.Credentials{AccessKeyID: k.ID, SecretAccessKey: k.Secret}, nil
}

// rawRequest is signed, but otherwise sent as it is. Its body may be shorter than its length.
type rawRequest struct {
	method, target string
	headers        map[string]string
	body           string
	length         int64
}

// begin sends the request on a connection that ends with the test.
func (r rawRequest) begin(t *testing.T, gateway *rig.Process) *net.TCPConn {
	t.Helper()
	req, err := http.NewRequest(r.method, gateway.URL+r.target, nil)
	must(t, err)
	for name, value := range r.headers {
		req.Header.Set(name, value)
	}
	req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	credentials := aws.Credentials{AccessKeyID: userKey.ID, SecretAccessKey: userKey.Secret}
	asItIs := func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }
	must(t, v4.NewSigner(asItIs).SignHTTP(t.Context(), credentials, req, "UNSIGNED-PAYLOAD", "s3", region, time.Now()))
	var wire bytes.Buffer
	fmt.Fprintf(&wire, "%s %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n", r.method, req.URL.RequestURI(), req.Host, max(r.length, int64(len(r.body))))
	must(t, req.Header.Write(&wire))
	conn, err := net.Dial("tcp", req.Host)
	must(t, err)
	t.Cleanup(func() { must(t, conn.Close()) })
	_, err = conn.Write(append(wire.Bytes(), "\r\n"+r.body...))
	must(t, err)
	return conn.(*net.TCPConn)
}

func (r rawRequest) send(t *testing.T, gateway *rig.Process) (response string) {
	t.Helper()
	conn := r.begin(t, gateway)
	if r.length > int64(len(r.body)) {
		must(t, conn.CloseWrite())
	}
	return readResponse(t, conn)
}

func readResponse(t *testing.T, conn net.Conn) string {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	must(t, err)
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.Status + " " + string(body)
}

func TestADocumentHasLimits(t *testing.T) {
	gateway := startGateway(t)
	b := newBucket(t, gateway)
	deletion, completion := "/"+*b.name+"?delete", "/"+*b.name+"/k?uploadId=1"
	for _, c := range []struct{ method, target, body, want string }{
		{"POST", deletion, "<Delete>" + strings.Repeat("<a>", 1<<20), "more than 16 deep"},
		{"POST", deletion, "<Delete>" + strings.Repeat("<Object/>", 200_000), "more than 200000 elements"},
		{"POST", completion, "<CompleteMultipartUpload" + strings.Repeat(` a=""`, 1<<19) + "/>", "more than 64 KiB"},
		{"POST", completion, "<CompleteMultipartUpload>" + strings.Repeat("<Part><PartNumber>1</PartNumber><ETag>e</ETag></Part>", 10_000) +
			"</CompleteMultipartUpload>", "NoSuchUpload"},
		{"PUT", "/" + *b.name + "/k?tagging", "<Tagging>" + strings.Repeat("<a>", 22_000), "MaxMessageLengthExceeded"},
	} {
		sum := sha256.Sum256([]byte(c.body))
		request := rawRequest{method: c.method, target: c.target, body: c.body}
		if c.target == deletion {
			request.headers = map[string]string{"X-Amz-Checksum-Sha256": base64.StdEncoding.EncodeToString(sum[:])}
		}
		if got := request.send(t, gateway); !strings.Contains(got, c.want) {
			t.Errorf("%s %s %.40q: want %s, got %s", c.method, c.target, c.body, c.want, got)
		}
	}
}

func TestABadRequestChangesNothing(t *testing.T) {
	gateway := startGateway(t)
	b := newBucket(t, gateway)
	_, err := b.put("k", []byte("old"))
	must(t, err)
	k, start := "/"+*b.name+"/k", strings.Repeat("x", 16<<10)
	for _, c := range []struct {
		rawRequest
		code string
	}{
		{rawRequest{method: "PUT", target: k, body: start, length: 2 << 20}, "IncompleteBody"},
		{rawRequest{method: "PUT", target: k, body: start, length: 6 << 30}, "EntityTooLarge"},
		{rawRequest{method: "PUT", target: k + "?tagging", body: start, length: 1 << 30}, "MaxMessageLengthExceeded"},
		{rawRequest{method: "POST", target: "/" + *b.name + "?delete", body: start, length: 1 << 30}, "MaxMessageLengthExceeded"},
		{rawRequest{method: "POST", target: "/" + *b.name, body: start, length: 1 << 30,
			headers: map[string]string{"Content-Type": "multipart/form-data; boundary=x"}}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k + "?renameObject"}, "NotImplemented"},
		{rawRequest{method: "DELETE", target: k + "?annotation"}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k, headers: map[string]string{"X-Amz-Write-Offset-Bytes": "3"}}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k, headers: map[string]string{"X-Amz-Server-Side-Encryption": "AES256"}}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k, headers: map[string]string{"X-Amz-Acl": "public-read"}}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k, body: "x", headers: map[string]string{"X-Amz-Checksum-Crc32": "AAAAAA=="}}, "BadDigest"},
		{rawRequest{method: "PUT", target: k, headers: map[string]string{"X-Amz-Meta-A": "\xff"}}, "InvalidArgument"},
		{rawRequest{method: "PUT", target: k, headers: map[string]string{"X-Amz-Meta-A": strings.Repeat("a", 3000)}}, "MetadataTooLarge"},
		{rawRequest{method: "PUT", target: k, headers: map[string]string{"X-Amz-Copy-Source": *b.name + "/../.s3/keys/" + userKey.ID}}, "InvalidArgument"},
		{rawRequest{method: "PUT", target: k + "%00"}, "InvalidArgument"},
		{rawRequest{method: "PUT", target: k + "/../other"}, "InvalidArgument"},
		{rawRequest{method: "GET", target: "/" + *b.name + "/..%2F.s3%2Fkeys%2F" + userKey.ID}, "400"},
		{rawRequest{method: "PUT", target: k + "?partNumber=1&uploadId=..%2F..%2Fkeys"}, "NoSuchUpload"},
		{rawRequest{method: "GET", target: "/" + *b.name + "?list-type=2&continuation-token=x"}, "InvalidArgument"},
		{rawRequest{method: "DELETE", target: "/" + *b.name}, "NotImplemented"},
		{rawRequest{method: "PUT", target: "/" + *b.name}, "BucketAlreadyOwnedByYou"},
		{rawRequest{method: "PUT", target: "/new-bucket"}, "AccessDenied"},
		{rawRequest{method: "GET", target: k + "?torrent"}, "NotImplemented"},
		{rawRequest{method: "GET", target: k + "?AWSAccessKeyId=a&Expires=1&Signature=b"}, "InvalidRequest"},
		{rawRequest{method: "GET", target: k, headers: map[string]string{"X-Amz-Server-Side-Encryption": "AES256"}}, "NotImplemented"},
		{rawRequest{method: "GET", target: "/" + *b.name + "?allow-unordered=true"}, "NotImplemented"},
		{rawRequest{method: "GET", target: "/" + *b.name + "?encoding-type=hex"}, "InvalidArgument"},
		{rawRequest{method: "PUT", target: "/" + *b.name + "?policy", body: "{}"}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k + "?x-amz-acl=public-read"}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k, headers: map[string]string{"X-Amz-Storage-Class": "GLACIER"}}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k, headers: map[string]string{"X-Amz-Future": "1"}}, "NotImplemented"},
		{rawRequest{method: "PUT", target: k, body: "x", headers: map[string]string{"Content-Range": "bytes 1-1/3"}}, "NotImplemented"},
		{rawRequest{method: "DELETE", target: k, headers: map[string]string{"If-None-Match": "*"}}, "NotImplemented"},
		{rawRequest{method: "PATCH", target: "/list-users"}, "405"},
	} {
		if got := c.send(t, gateway); !strings.Contains(got, "<Code>"+c.code) && !strings.HasPrefix(got, c.code) {
			t.Errorf("%s %s %.40q: want %s, got %s", c.method, c.target, c.headers, c.code, got)
		}
	}
	wantFile(t, filepath.Join(b.dir, "k"), []byte("old"))
	if names, err := os.ReadDir(b.dir); err != nil || len(names) != 1 {
		t.Errorf("the directory has %v, %v", names, err)
	}
}

// Over TLS the SDK sends its checksum in a trailer.
func TestOddKeysSurviveEveryWay(t *testing.T) {
	b := newBucket(t, startTLSGateway(t))
	keys := []string{"a b+c", "100%", "%2F", "q?x=1#y", "ü/日本", "<&>\"'", "line\nbreak", "tab\t ", "back\\slash", "~*()", "...", "a;b=c"}
	for _, key := range keys {
		_, err := b.put(key, []byte(key))
		must(t, err)
	}
	for _, key := range keys {
		wantFile(t, filepath.Join(b.dir, key), []byte(key))
		signed, err := s3.NewPresignClient(b.Client).PresignGetObject(t.Context(), &s3.GetObjectInput{Bucket: b.name, Key: &key})
		must(t, err)
		if got := fetch(t, signed.URL); got != key {
			t.Errorf("the presigned URL of %q returns %q", key, got)
		}
	}
	var listed []string
	var all types.Delete
	for pages := s3.NewListObjectsV2Paginator(b, &s3.ListObjectsV2Input{Bucket: b.name, MaxKeys: new(int32(5))}); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		must(t, err)
		for _, o := range page.Contents {
			listed, all.Objects = append(listed, *o.Key), append(all.Objects, types.ObjectIdentifier{Key: o.Key})
		}
	}
	slices.Sort(keys)
	if !slices.Equal(listed, keys) {
		t.Errorf("listed %q, want %q", listed, keys)
	}
	_, err := b.DeleteObjects(t.Context(), &s3.DeleteObjectsInput{Bucket: b.name, Delete: &all})
	must(t, err)
	must(t, os.Remove(b.dir))
}

func fetch(t *testing.T, url string) string {
	t.Helper()
	resp, err := httpClient.Get(url)
	must(t, err)
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	must(t, resp.Body.Close())
	return string(body)
}

func TestOnlyAValidKeyIsAdmitted(t *testing.T) {
	metrics, err := rig.FreeAddress()
	must(t, err)
	gateway := startGateway(t, "--metrics-listen", metrics)
	b := newBucket(t, gateway)
	_, err = b.put("k", []byte("data"))
	must(t, err)
	key, err := cluster.Key(userID + 1)
	must(t, err)
	wrong := userKey
	wrong.Secret = key.Secret
	stranger := b.via(gateway, key)

	_, _, reading := stranger.get("k")
	_, writing := stranger.put("k", nil)
	_, _, forged := b.via(gateway, wrong).get("k")
	_, err = cluster.Capstan("s3", "key", "rm", key.ID)
	must(t, err)
	_, _, revoked := stranger.get("k")
	got := []string{codeOf(reading), codeOf(writing), codeOf(forged), codeOf(revoked)}
	if want := []string{"<nil>", "AccessDenied", "SignatureDoesNotMatch", "InvalidAccessKeyId"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := fetch(t, gateway.URL+"/"+*b.name+"/k"); !strings.Contains(got, "AccessDenied") {
		t.Errorf("an anonymous request gets %s", got)
	}
	if got, want := fetch(t, "http://"+metrics+"/metrics"), `{code="AccessDenied",daemon="s3",op="PutObject"} 1`; !strings.Contains(got, want) {
		t.Errorf("the metrics lack %s:\n%s", want, got)
	}
}
