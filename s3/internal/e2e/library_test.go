package e2e

import (
	"context"
	"errors"
	"flag"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/rs/zerolog"
	"github.com/versity/versitygw/tests/integration"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/s3/internal/protocol"
	"github.com/capstan-fs/capstan/s3/internal/server"
)

// implemented selects versitygw's tests of the operations that the gateway has. The others are about
// accounts, policies, ACLs, versions, locks, CORS, websites and form uploads.
var implemented = regexp.MustCompile(`^((Authentication|PresignedAuth|HeadBucket|GetBucketLocation|(Put|Get|Head|Copy|Delete)Object|` +
	`DeleteObjects|GetObjectAttributes|(Put|Get|Delete)ObjectTagging|ListObjects(V2)?|(Create|Completed?|Abort)MultipartUpload|` +
	`UploadPart(Copy)?|ListParts|ListMultipartUploads|Server|(Uns|S)ignedStreaming?Payload(Trailer)?)_|Router)|_not_implemented$`)

// bulky selects the tests that move so much data that they take half of the suite's time.
var bulky = regexp.MustCompile(`^(ListParts_with_checksums|GetObject_large_object|CompleteMultipartUpload_(racey_success|` +
	`racey_data_integrity|should_verify_final_composite_checksum|(incorrect|invalid)_final_checksums|invalid_final_composite_checksum))$`)

var withBulky = flag.Bool("bulky", false, "also run those of versitygw's tests that move much data")

// The suite has no option for its timeouts, which would fail a test on a busy machine.
var (
	//go:linkname suiteShortTimeout github.com/versity/versitygw/tests/integration.shortTimeout
	suiteShortTimeout time.Duration
	//go:linkname suiteLongTimeout github.com/versity/versitygw/tests/integration.longTimeout
	suiteLongTimeout time.Duration
)

// withBuckets lets each test of the suite create and delete its bucket, as only an administrator can otherwise.
type withBuckets struct {
	*protocol.Backend
	store *store.Store
}

func (be withBuckets) CreateBucket(_ context.Context, in *s3.CreateBucketInput, _ []byte) error {
	name := strings.Clone(*in.Bucket)
	dir := filepath.Join(mountPoint, name)
	if err := errors.Join(os.Mkdir(dir, 0o755), os.Chown(dir, userID, userID)); err != nil {
		return err
	}
	_, err := be.store.Registry.AddBucket(name, "/"+name)
	return err
}

func (be withBuckets) DeleteBucket(_ context.Context, name string) error {
	_, err := be.store.Registry.RemoveBucket(strings.Clone(name))
	return err
}

func serveSuite(t *testing.T) (url string) {
	c, err := conf.Load(cluster.Conf)
	must(t, err)
	log := zerolog.New(os.Stderr).Level(zerolog.WarnLevel)
	env, err := connect.NewEnv(c, log)
	must(t, err)
	session, err := vfs.Connect(t.Context(), env, "suite", "")
	must(t, err)
	objects, err := store.New(session, log)
	must(t, err)
	be := protocol.NewBackend(objects, log)
	gateway, err := server.New(withBuckets{be, objects}, be.Accounts(), be.Meter, region)
	must(t, err)
	listener, err := server.Listen("127.0.0.1:0", "", "", log)
	must(t, err)
	ended := make(chan error)
	go func() { ended <- gateway.Serve(t.Context(), listener) }()
	t.Cleanup(func() { must(t, errors.Join(<-ended, session.Close(context.Background()))) })
	return listener.URL
}

// hangUpAtEnd closes the suite's connections, as the end of its own program would. Some of its tests
// never read a download, which the gateway rightly counts as a request in progress.
func hangUpAtEnd(t *testing.T, suite *integration.S3Conf) {
	transport := suite.Config().HTTPClient.(*http.Client).Transport.(*http.Transport)
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err == nil {
			context.AfterFunc(t.Context(), func() { _ = conn.Close() }) // most are closed already
		}
		return conn, err
	}
}

func TestTheSuiteOfVersitygw(t *testing.T) {
	for name, value := range map[string]string{"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE": os.DevNull, "AWS_PROFILE": "", "AWS_CA_BUNDLE": ""} {
		t.Setenv(name, value)
	}
	text, err := os.ReadFile("testdata/expected-failures.txt")
	must(t, err)
	expected := strings.Fields(regexp.MustCompile(`(?m)^#.*`).ReplaceAllString(string(text), ""))
	suiteShortTimeout, suiteLongTimeout = time.Hour, time.Hour
	suite := integration.NewS3Conf(integration.WithAccess(userKey.ID), integration.WithSecret(userKey.Secret),
		integration.WithRegion(region), integration.WithEndpoint(serveSuite(t)))
	hangUpAtEnd(t, suite)
	tests := integration.GetIntTests()
	for _, name := range expected {
		if tests[name] == nil || !implemented.MatchString(name) {
			t.Errorf("%s is expected to fail, but does not run", name)
		}
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, 4) // each test has its own bucket, and mostly waits
	for _, name := range slices.Sorted(maps.Keys(tests)) {
		if !implemented.MatchString(name) || bulky.MatchString(name) && !*withBulky {
			continue
		}
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(name, func(t *testing.T) {
				switch err, mustFail := tests[name](suite), slices.Contains(expected, name); {
				case err == nil && mustFail:
					t.Error("it passes: remove it from the expected failures")
				case err != nil && !mustFail:
					t.Error(err)
				}
			})
		})
	}
	running.Wait()
}

// SDKs open spare connections. serveSuite's cleanup fails if the gateway takes one for a request.
func TestASpareConnectionDoesNotFailAStop(t *testing.T) {
	t.Run("serve", func(serving *testing.T) {
		url := serveSuite(serving)
		spare, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(url, "http://"))
		must(serving, err)
		t.Cleanup(func() { must(t, spare.Close()) })
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/_health", nil)
		must(serving, err)
		response, err := http.DefaultClient.Do(request) // so the earlier connection has been accepted
		must(serving, err)
		must(serving, response.Body.Close())
	})
}
