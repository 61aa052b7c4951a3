package e2e

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/s3/internal/rig"
)

const (
	region = "us-east-1"
	userID = 70001
)

var (
	program     = os.Getenv("CAPSTAN_BIN")
	cluster     *rig.Cluster
	mountPoint  string
	userKey     registry.Key
	certificate string // a file, with its key in certificate + ".key"
	httpClient  *http.Client
	buckets     atomic.Int32 // made so far
)

func TestMain(m *testing.M) {
	if program == "" {
		fmt.Println("skipped: run make s3-test")
		return
	}
	if err := run(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(m *testing.M) error {
	return onCluster(func() error {
		if err := makeCertificate(cluster.Dir); err != nil {
			return err
		}
		if m.Run() != 0 {
			return errFailed
		}
		return nil
	}, "--osds", "1", "--standbys", "0", "--osd-size", "8GiB")
}

var errFailed = errors.New("a test has failed")

// onCluster runs tests with cluster, mountPoint and userKey set to those of a new cluster.
func onCluster(tests func() error, flags ...string) (err error) {
	outerCluster, outerMount, outerKey := cluster, mountPoint, userKey
	defer func() { cluster, mountPoint, userKey = outerCluster, outerMount, outerKey }()
	dir, err := os.MkdirTemp("", "capstan-s3-test")
	if err != nil {
		return err
	}
	cluster, err = rig.Start(program, dir, append([]string{"--secure", "--ranks", "2"}, flags...)...)
	defer func() {
		if err = errors.Join(err, cluster.Stop()); err == nil {
			err = os.RemoveAll(dir)
		}
	}()
	if err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o711); err != nil { // other users enter the mount
		return err
	}
	if mountPoint, err = cluster.Mount("-o", "allow_other"); err != nil {
		return err
	}
	if userKey, err = cluster.Key(userID); err != nil {
		return err
	}
	if err := tests(); err != nil {
		return fmt.Errorf("%w: the logs are in %s", err, dir)
	}
	return nil
}

func makeCertificate(dir string) error {
	certificate = filepath.Join(dir, "tls.crt")
	out, err := exec.Command("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-noenc",
		"-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", certificate+".key").CombinedOutput()
	if err != nil {
		return fmt.Errorf("openssl: %w: %s", err, out)
	}
	pem, err := os.ReadFile(certificate)
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(pem)
	httpClient = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted}, MaxIdleConnsPerHost: 16}}
	return err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startGateway(t *testing.T, flags ...string) *rig.Process {
	t.Helper()
	p, err := cluster.Gateway(flags...)
	must(t, err)
	t.Cleanup(func() {
		httpClient.CloseIdleConnections()
		must(t, p.Stop(syscall.SIGTERM))
	})
	return p
}

func startTLSGateway(t *testing.T) *rig.Process {
	return startGateway(t, "--tls-cert", certificate, "--tls-key", certificate+".key")
}

// bucket belongs to the user of userKey.
type bucket struct {
	*s3.Client
	t    *testing.T
	name *string
	dir  string // on the mount
}

func newBucket(t *testing.T, gateway *rig.Process, flags ...string) bucket {
	name := fmt.Sprint("bucket", buckets.Add(1))
	b := bucket{t: t, name: &name, dir: filepath.Join(mountPoint, name)}
	must(t, os.Mkdir(b.dir, 0o755))
	must(t, os.Chown(b.dir, userID, userID))
	_, err := cluster.Capstan(append([]string{"s3", "bucket", "add", name, "/" + name}, flags...)...)
	must(t, err)
	return b.via(gateway, userKey)
}

// via makes a client that reads no configuration, has only that key and repeats no request.
func (b bucket) via(gateway *rig.Process, key registry.Key) bucket {
	b.Client = s3.New(s3.Options{BaseEndpoint: &gateway.URL, Region: region, UsePathStyle: true, HTTPClient: httpClient,
		Credentials: staticKey(key), Retryer: aws.NopRetryer{},
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenSupported,
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenSupported})
	return b
}

func (b bucket) put(key string, data []byte) (etag string, _ error) {
	out, err := b.PutObject(b.t.Context(), &s3.PutObjectInput{Bucket: b.name, Key: &key, Body: bytes.NewReader(data)})
	if err != nil {
		return "", err
	}
	return *out.ETag, nil
}

func (b bucket) get(key string) (data []byte, etag string, _ error) {
	out, err := b.GetObject(b.t.Context(), &s3.GetObjectInput{Bucket: b.name, Key: &key})
	if err != nil {
		return nil, "", err
	}
	data, err = io.ReadAll(out.Body)
	return data, *out.ETag, errors.Join(err, out.Body.Close())
}

// codeOf returns S3's code, or the text of another error.
func codeOf(err error) string {
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		return api.ErrorCode()
	}
	return fmt.Sprint(err)
}

func randomBytes(t *testing.T, n int) []byte {
	data := make([]byte, n)
	_, err := rand.NewChaCha8([32]byte{byte(n)}).Read(data)
	must(t, err)
	return data
}

func wantFile(t *testing.T, path string, want []byte) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes, %v; want %d others", path, len(got), err, len(want))
	}
}
