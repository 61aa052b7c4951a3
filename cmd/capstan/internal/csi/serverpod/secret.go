package serverpod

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

	"github.com/capstan-fs/capstan/internal/shell/conf"
)

const (
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount/"
	maxReply   = 2 << 20 // a Secret holds at most 1 MiB
	apiTimeout = 15 * time.Second
)

// secret is the Kubernetes Secret with the cluster's admin configuration. Its two requests do not
// justify client-go, whose start-up allocations every mount process would pay for.
type secret struct {
	name, url string
	client    *http.Client
}

type secretBody struct {
	Data struct {
		Conf []byte `json:"capstan.conf"`
	} `json:"data"`
}

// openSecret uses the pod's service account and namespace.
func openSecret(name string) (*secret, error) {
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
	api := net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"))
	return &secret{
		name:   name,
		url:    fmt.Sprintf("https://%s/api/v1/namespaces/%s/secrets/%s", api, namespace, name),
		client: &http.Client{Timeout: apiTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}, nil
}

// load returns nil while the Secret is empty.
func (s *secret) load(ctx context.Context) (*conf.Config, error) {
	reply, err := s.request(ctx, http.MethodGet, nil)
	if err != nil {
		return nil, err
	}
	var body secretBody
	if err := json.Unmarshal(reply, &body); err != nil || len(body.Data.Conf) == 0 {
		return nil, err
	}
	return conf.Parse(string(body.Data.Conf))
}

func (s *secret) store(ctx context.Context, c *conf.Config) error {
	var body secretBody
	body.Data.Conf = []byte(c.Text())
	patch, err := json.Marshal(body)
	if err == nil {
		_, err = s.request(ctx, http.MethodPatch, patch)
	}
	return err
}

func (s *secret) request(ctx context.Context, method string, patch []byte) ([]byte, error) {
	token, err := os.ReadFile(accountDir + "token") // kubelet rotates it
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, s.url, bytes.NewReader(patch))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+string(token))
	req.Header.Set("Content-Type", "application/merge-patch+json")
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, err
	}
	reply, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s Secret %s: %s: %s", method, s.name, resp.Status, reply)
	}
	return reply, errors.Join(err, resp.Body.Close())
}
