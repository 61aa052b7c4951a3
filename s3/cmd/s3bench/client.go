package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

const (
	region   = "us-east-1"
	bucket   = "bench"
	unsigned = "UNSIGNED-PAYLOAD"
)

// An SDK would take more of the machine than the servers do.
var (
	signer     = v4.NewSigner()
	httpClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256}}
)

// request sends one for a key or query of the bucket, and copies the response to out.
func (s *server) request(method, target string, body []byte, out io.Writer) (etag string, _ error) {
	req, err := http.NewRequest(method, s.URL+"/"+bucket+target, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("X-Amz-Content-Sha256", unsigned)
	key := aws.Credentials{AccessKeyID: s.id, SecretAccessKey: s.secret}
	if err := signer.SignHTTP(context.Background(), key, req, unsigned, "s3", region, time.Now()); err != nil {
		return "", err
	}
	resp, err := httpClient.Do(req)
	if err != nil {
		return "", err
	}
	if resp.StatusCode/100 != 2 {
		text, err := io.ReadAll(resp.Body)
		return "", errors.Join(fmt.Errorf("%s %s: %s: %s", method, target, resp.Status, text), err, resp.Body.Close())
	}
	_, err = io.Copy(out, resp.Body)
	return resp.Header.Get("ETag"), errors.Join(err, resp.Body.Close())
}

// counter reads in large pieces and keeps nothing.
type counter struct {
	bytes int64
	buf   []byte
}

func (c *counter) Write(p []byte) (int, error) {
	c.bytes += int64(len(p))
	return len(p), nil
}

func (c *counter) ReadFrom(r io.Reader) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{c}, struct{ io.Reader }{r}, c.buf)
}

// element returns the text of the first XML element of that name.
func element(document []byte, name string) string {
	_, rest, _ := bytes.Cut(document, []byte("<"+name+">"))
	text, _, _ := bytes.Cut(rest, []byte("</"))
	return string(text)
}
