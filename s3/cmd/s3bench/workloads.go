package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/s3/internal/rig"
)

const (
	listedDir = "listed"
	largeKey  = "large"
	partBytes = 8 << 20

	smallPut     = "PUT of 4 KiB, per s"
	smallGet     = "GET of 4 KiB, per s"
	uploadRate   = "multipart upload, MiB/s"
	completeTime = "its completion, s"
	copiedShare  = "bytes copied by that, %"
	getRate      = "large GET, MiB/s"
	listTime     = "listing, s"
)

var rows = []string{smallPut, smallGet, uploadRate, completeTime, copiedShare, getRate, listTime}

// figures has the values of one peer by row.
type figures map[string]float64

var part = func() []byte {
	data := make([]byte, partBytes)
	for i := range data {
		data[i] = byte(rand.Uint32())
	}
	return data
}()

func writeLarge(path string, mebibytes int) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	for i := 0; err == nil && i < mebibytes<<20/partBytes; i++ {
		_, err = f.Write(part)
	}
	return errors.Join(err, f.Close())
}

// trial is the measurement of one peer.
type trial struct {
	options
	*server
	peer    peer
	figures figures
}

func measure(o options, cluster *rig.Cluster, p peer) (_ figures, err error) {
	s, err := p.start(o, cluster)
	if err != nil {
		return nil, err
	}
	defer func() {
		httpClient.CloseIdleConnections()
		err = errors.Join(err, s.Stop(syscall.SIGTERM))
		if s.mount != "" {
			err = errors.Join(err, cluster.Unmount(s.mount))
		}
	}()
	t := trial{options: o, server: s, peer: p, figures: figures{}}
	for range 50 { // MinIO listens before it serves
		if _, err = s.request("GET", "?location", nil, io.Discard); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	for _, w := range []struct {
		name string
		run  func() error
	}{{"small", t.smallObjects}, {"multipart", t.multipart}, {"get", t.largeGet}, {"list", t.list}} {
		if err == nil && o.only.MatchString(w.name) {
			err = w.run()
		}
	}
	return t.figures, err
}

// timed runs op for 0 to n-1, with the chosen number in flight.
func (t trial) timed(n int, op func(i int) error) (seconds float64, _ error) {
	var g errgroup.Group
	g.SetLimit(t.jobs)
	began := time.Now()
	for i := range n {
		g.Go(func() error { return op(i) })
	}
	err := g.Wait()
	return time.Since(began).Seconds(), err
}

func (t trial) smallObjects() error {
	const size = 4096
	key := func(i int) string { return fmt.Sprintf("/%s/%d", t.peer.name, i) }
	putting, putErr := t.timed(t.small, func(i int) error {
		_, err := t.request("PUT", key(i), part[:size], io.Discard)
		return err
	})
	const rounds = 3
	getting, getErr := t.timed(rounds*t.small, func(i int) error {
		var got bytes.Buffer
		if _, err := t.request("GET", key(i%t.small), nil, &got); err != nil || bytes.Equal(got.Bytes(), part[:size]) {
			return err
		}
		return errors.New("a GET has returned other data")
	})
	t.figures[smallPut], t.figures[smallGet] = float64(t.small)/putting, float64(rounds*t.small)/getting
	return errors.Join(putErr, getErr)
}

func (t trial) uploadedKey() string { return "/" + t.peer.name + ".multipart" }

func (t trial) multipart() error {
	began := time.Now()
	var created bytes.Buffer
	if _, err := t.request("POST", t.uploadedKey()+"?uploads", nil, &created); err != nil {
		return err
	}
	upload := t.uploadedKey() + "?uploadId=" + url.QueryEscape(element(created.Bytes(), "UploadId"))
	parts := make([]string, t.mebibytes<<20/partBytes)
	_, err := t.timed(len(parts), func(i int) error {
		etag, err := t.request("PUT", fmt.Sprint(upload, "&partNumber=", i+1), part, io.Discard)
		parts[i] = fmt.Sprintf("<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, etag)
		return err
	})
	if err != nil {
		return err
	}
	completing := time.Now()
	_, err = t.request("POST", upload, []byte("<CompleteMultipartUpload>"+strings.Join(parts, "")+"</CompleteMultipartUpload>"), io.Discard)
	t.figures[completeTime], t.figures[uploadRate] = time.Since(completing).Seconds(), float64(t.mebibytes)/time.Since(began).Seconds()
	if err != nil || t.metrics == "" {
		return err
	}
	copied, err := t.copiedBytes()
	t.figures[copiedShare] = 100 * copied / float64(t.mebibytes<<20)
	return err
}

func (t trial) copiedBytes() (float64, error) {
	resp, err := httpClient.Get(t.metrics)
	if err != nil {
		return 0, err
	}
	text, err := io.ReadAll(resp.Body)
	match := regexp.MustCompile(`direction="copied"} (\S+)`).FindSubmatch(text)
	if err := errors.Join(err, resp.Body.Close()); err != nil || match == nil {
		return 0, errors.Join(errors.New("no count of copied bytes"), err)
	}
	return strconv.ParseFloat(string(match[1]), 64)
}

func (t trial) largeGet() error {
	key := "/" + largeKey
	if !t.peer.showsFiles {
		key = t.uploadedKey()
		if !t.only.MatchString("multipart") {
			return nil
		}
	}
	got, began := counter{buf: make([]byte, 1<<20)}, time.Now()
	if _, err := t.request("GET", key, nil, &got); err != nil || got.bytes != int64(t.mebibytes)<<20 {
		return errors.Join(fmt.Errorf("the large GET has returned %d bytes", got.bytes), err)
	}
	t.figures[getRate] = float64(t.mebibytes) / time.Since(began).Seconds()
	return nil
}

func readThroughMount(cluster *rig.Cluster) (figures, error) {
	point, err := cluster.Mount()
	if err != nil {
		return nil, err
	}
	got, began := counter{buf: make([]byte, 1<<20)}, time.Now()
	f, err := os.Open(filepath.Join(point, bucket, largeKey))
	if err != nil {
		return nil, err
	}
	_, err = got.ReadFrom(f)
	return figures{getRate: float64(got.bytes>>20) / time.Since(began).Seconds()}, errors.Join(err, f.Close())
}

func listedKey(i int) string { return fmt.Sprintf("%s/part-%07d.parquet", listedDir, i) }

func (t trial) list() error {
	if !t.peer.showsFiles {
		_, err := t.timed(t.keys, func(i int) error {
			_, err := t.request("PUT", "/"+listedKey(i), nil, io.Discard)
			return err
		})
		if err != nil {
			return err
		}
	}
	listed, began := 0, time.Now()
	for resume := ""; ; {
		var page bytes.Buffer
		if _, err := t.request("GET", "?list-type=2&prefix="+listedDir+"%2F"+resume, nil, &page); err != nil {
			return err
		}
		listed += bytes.Count(page.Bytes(), []byte("<Key>"))
		if element(page.Bytes(), "IsTruncated") != "true" {
			break
		}
		resume = "&continuation-token=" + url.QueryEscape(element(page.Bytes(), "NextContinuationToken"))
	}
	if listed != t.keys {
		return fmt.Errorf("the listing has %d keys of %d", listed, t.keys)
	}
	t.figures[listTime] = time.Since(began).Seconds()
	return nil
}
