// Package kubeapi calls the Kubernetes API with a pod's service account. Its few requests do not justify
// client-go, whose start-up allocations every mount process would pay for.
package kubeapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

const (
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"
	maxReply   = 16 << 20
	timeout    = 10 * time.Second
)

// Answers that callers act on.
var (
	ErrNotFound = errors.New("not found")
	ErrBudget   = errors.New("the disruption budget does not allow it yet")
)

// Client works in the namespace of its pod.
type Client struct {
	base, namespace string
	http            *http.Client
}

// InPod returns the client of the pod that this process runs in.
func InPod() (*Client, error) {
	namespace, err := os.ReadFile(accountDir + "namespace")
	if err != nil {
		return nil, fmt.Errorf("not in a pod with a service account: %w", err)
	}
	ca, err := os.ReadFile(accountDir + "ca.crt")
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, errors.New(accountDir + "ca.crt holds no certificate")
	}
	return &Client{
		base:      "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		namespace: string(namespace),
		http:      &http.Client{Timeout: timeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
}

func (c *Client) core(resource string) string {
	return "/api/v1/namespaces/" + c.namespace + "/" + resource
}

func (c *Client) apps(resource string) string {
	return "/apis/apps/v1/namespaces/" + c.namespace + "/" + resource
}

func get[T any](ctx context.Context, c *Client, path string) (object T, _ error) {
	reply, err := c.request(ctx, http.MethodGet, path, nil)
	if err != nil {
		return object, err
	}
	return object, json.Unmarshal(reply, &object)
}

func send[T any](ctx context.Context, c *Client, method, path string, object T) error {
	body, err := json.Marshal(object)
	if err != nil {
		return err
	}
	_, err = c.request(ctx, method, path, body)
	return err
}

func (c *Client) request(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	token, err := os.ReadFile(accountDir + "token") // kubelet rotates it
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+string(token))
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	reply, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	switch {
	case resp.StatusCode == http.StatusNotFound:
		err = fmt.Errorf("%s %s: %w", method, path, ErrNotFound)
	case resp.StatusCode == http.StatusTooManyRequests && method == http.MethodPost:
		err = ErrBudget
	case resp.StatusCode >= http.StatusMultipleChoices:
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, bytes.TrimSpace(reply))
	}
	return reply, errors.Join(err, resp.Body.Close())
}
