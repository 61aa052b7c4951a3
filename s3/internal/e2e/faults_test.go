package e2e

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func (b bucket) putInParts(key string, parts ...[]byte) (etag string, _ error) {
	ctx := b.t.Context()
	upload, err := b.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: b.name, Key: &key})
	if err != nil {
		return "", err
	}
	var all types.CompletedMultipartUpload
	for i, data := range parts {
		number := new(int32(i + 1))
		part, err := b.UploadPart(ctx, &s3.UploadPartInput{Bucket: b.name, Key: &key, UploadId: upload.UploadId, PartNumber: number,
			Body: bytes.NewReader(data)})
		if err != nil {
			return "", err
		}
		all.Parts = append(all.Parts, types.CompletedPart{PartNumber: number, ETag: part.ETag})
	}
	out, err := b.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: b.name, Key: &key, UploadId: upload.UploadId,
		MultipartUpload: &all})
	if err != nil {
		return "", err
	}
	return *out.ETag, nil
}

// version is what a key may hold. etag is empty unless the upload was acknowledged.
type version struct {
	sum  [md5.Size]byte
	etag string
}

// GW1 and GW2. The gateway dies together with the ranks, so nobody can replay what was not durable.
func TestAcknowledgedUploadsSurviveCrashes(t *testing.T) {
	must(t, onCluster(func() error {
		if !t.Run("replicated", uploadDuringCrashes) {
			return errFailed
		}
		return nil
	}, "--standbys", "1", "--osd-size", "2GiB", "--session-validity", "15s"))
}

func uploadDuringCrashes(t *testing.T) {
	gateway := startGateway(t)
	b := newBucket(t, gateway)
	must(t, unix.Setxattr(b.dir, "ceph.dir.pin", []byte("1"), 0))
	data := randomBytes(t, 7<<20)
	var mu sync.Mutex
	var acknowledged atomic.Int64
	versions := map[string]version{}
	var writers sync.WaitGroup
	for id, size := range []int{100, 3000, 50_000, 2 << 20, 6 << 20} {
		writers.Go(func() {
			for i, err := 0, error(nil); err == nil; i++ {
				key, body := fmt.Sprintf("%d/%d/k", id, i), data[i:i+size]
				v := version{sum: md5.Sum(body)}
				if size > 5<<20 {
					v.etag, err = b.putInParts(key, body[:5<<20], body[5<<20:])
				} else {
					v.etag, err = b.put(key, body)
				}
				mu.Lock()
				versions[key] = v
				mu.Unlock()
				acknowledged.Add(int64(id / 4))
			}
		})
	}
	awaitUploads := func(more int64) {
		goal := acknowledged.Load() + more
		testkit.Await(t, "more uploads are acknowledged", func() bool { return acknowledged.Load() >= goal })
	}
	awaitUploads(1)
	_, err := cluster.Dev("kill", "osd.1")
	must(t, err)
	awaitUploads(2)
	_, err = cluster.Dev("kill", "mds.a", "mds.b", "mds.c")
	must(t, errors.Join(err, gateway.Stop(syscall.SIGKILL)))
	writers.Wait()
	_, err = cluster.Dev("up")
	must(t, err)

	b = b.via(startGateway(t), userKey)
	for key, v := range versions {
		got, etag, err := b.get(key)
		if v.etag == "" && codeOf(err) == "NoSuchKey" {
			continue
		}
		if err != nil || md5.Sum(got) != v.sum || v.etag != "" && etag != v.etag {
			t.Errorf("%s, acknowledged with %s, has %d bytes and %s: %v", key, v.etag, len(got), etag, err)
		}
	}
	t.Logf("checked %d keys", len(versions))
}

// swap writes to if the key holds from, or reads if to is empty. Every value is written once.
type swap struct{ from, to string }

type swapped struct {
	value   string
	refused bool
}

const absent, anything = "", "*"

var register = porcupine.Model{
	Init: func() any { return absent },
	Step: func(state, input, output any) (bool, any) {
		s, r := input.(swap), output.(swapped)
		switch {
		case s.to == "":
			return r.value == state, state
		case s.from != anything && s.from != state:
			return r.refused, state
		}
		return !r.refused, s.to
	},
}

func (b bucket) swap(s swap, etag *string) (r swapped, err error) {
	if s.to == "" {
		var data []byte
		if data, *etag, err = b.get("k"); codeOf(err) == "NoSuchKey" {
			return r, nil
		}
		return swapped{value: string(data)}, err
	}
	in := &s3.PutObjectInput{Bucket: b.name, Key: new("k"), Body: strings.NewReader(s.to), IfMatch: etag}
	if s.from == absent {
		in.IfMatch, in.IfNoneMatch = nil, new("*")
	}
	if _, err = b.PutObject(b.t.Context(), in); codeOf(err) == "PreconditionFailed" {
		return swapped{refused: true}, nil
	}
	return r, err
}

func (b bucket) swapOnMount(s swap) (swapped, error) {
	path, draft := filepath.Join(b.dir, "k"), filepath.Join(b.dir, "draft")
	if s.to != "" {
		return swapped{}, errors.Join(os.WriteFile(draft, []byte(s.to), 0o644), os.Rename(draft, path))
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return swapped{value: string(data)}, err
}

// GW3, through two gateways and a mount.
func TestConditionalWritesAreLinearizable(t *testing.T) {
	first := newBucket(t, startGateway(t))
	buckets := []bucket{first, first.via(startGateway(t), userKey)}
	histories := make([][]porcupine.Operation, 7)
	var refused, succeeded atomic.Int64
	var clients sync.WaitGroup
	created := make(chan struct{})
	answered := sync.OnceFunc(func() { close(created) })
	began := time.Now()
	rng := seeds.Rand(t)
	for id := range histories {
		clients.Go(func() {
			var r swapped
			var etag string
			for i := 1; i < 120; i++ { // all begin by creating the key, so some are refused
				var s swap
				if i%2 == 1 {
					s = swap{r.value, fmt.Sprint(id, "-", i)}
				}
				time.Sleep(time.Duration(rng.IntN(5000)) * time.Microsecond)
				if id == 0 && i == 1 { // and one succeeds
					<-created
				}
				call := int64(time.Since(began))
				var err error
				if id == 0 {
					s.from = anything
					r, err = first.swapOnMount(s)
				} else if r, err = buckets[id%2].swap(s, &etag); r.refused {
					refused.Add(1)
				} else if s.to != "" {
					succeeded.Add(1)
				}
				answered()
				if err != nil {
					t.Errorf("client %d, %+v: %v", id, s, err)
					return
				}
				histories[id] = append(histories[id], porcupine.Operation{ClientId: id, Input: s, Call: call, Output: r, Return: int64(time.Since(began))})
			}
		})
	}
	clients.Wait()
	var history []porcupine.Operation
	for _, h := range histories {
		history = append(history, h...)
	}
	t.Logf("%d conditional writes succeeded, and %d were refused", succeeded.Load(), refused.Load())
	if !porcupine.CheckOperations(register, history) || refused.Load() == 0 || succeeded.Load() == 0 {
		t.Errorf("no order explains these, or they had no conflict:\n%+v", history)
	}
}
