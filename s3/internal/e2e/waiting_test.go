package e2e

import (
	"bufio"
	"encoding/xml"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

// GW8. The test holds the lock of a completion, which is thus slow until its response has begun.
func TestASlowRequestLastsAsLongAsItsClientWaits(t *testing.T) {
	gateway := startGateway(t)
	b := newBucket(t, gateway)
	upload, err := b.CreateMultipartUpload(t.Context(), &s3.CreateMultipartUploadInput{Bucket: b.name, Key: new("k")})
	must(t, err)
	part, err := b.UploadPart(t.Context(), &s3.UploadPartInput{Bucket: b.name, Key: new("k"), UploadId: upload.UploadId,
		PartNumber: new(int32(1)), Body: strings.NewReader("slow")})
	must(t, err)
	completion := rawRequest{method: "POST", target: "/" + *b.name + "/k?uploadId=" + *upload.UploadId,
		body: "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + *part.ETag + "</ETag></Part></CompleteMultipartUpload>"}
	for _, c := range []struct {
		leaves          bool
		document, holds string
	}{{true, "<Code>RequestTimeout<", "later"}, {false, "<CompleteMultipartUploadResult", "slow"}} {
		data, err := os.Open(filepath.Join(b.dir, store.TempPrefix+*upload.UploadId, store.TempPrefix+"data"))
		must(t, err)
		must(t, unix.FcntlFlock(data.Fd(), unix.F_OFD_SETLKW, &unix.Flock_t{Type: unix.F_RDLCK, Len: 1}))
		conn := completion.begin(t, gateway)
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		must(t, err)
		if c.leaves {
			must(t, conn.CloseWrite())
		}
		_, err = b.put("k", []byte("later"))
		must(t, err)
		must(t, data.Close())
		body, err := io.ReadAll(resp.Body)
		must(t, err)
		wantText(t, resp.Status+string(body), "200 OK"+xml.Header, c.document)
		if strings.Count(string(body), "<?xml") != 1 {
			t.Errorf("no single document: %s", body)
		}
		wantFile(t, filepath.Join(b.dir, "k"), []byte(c.holds))
	}
}
