// Package inspect queries running daemons about inodes, subtrees, PGs and metrics.
package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

// CallDaemon runs an admin command on a daemon. Name may be a local mountpoint: then its mount is
// asked, and c may be nil.
func CallDaemon(ctx context.Context, c *adminc.Client, name, cmd string, args []string) (json.RawMessage, error) {
	if !strings.Contains(name, "/") {
		return c.Call(ctx, name, cmd, args...)
	}
	path, err := localmount.ControlSocketOf(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, localmount.SyncTimeout+5*time.Second)
	defer cancel()
	v, err := admin.Call(ctx, path, cmd, args)
	if errors.Is(err, os.ErrPermission) {
		return nil, fmt.Errorf("%s: %s is accessible only to its owner: run the command as that user", name, path)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return v, nil
}

// MetricsOf returns the metrics of a daemon or mount in the Prometheus text format.
func MetricsOf(ctx context.Context, c *adminc.Client, name string) (text string, err error) {
	v, err := CallDaemon(ctx, c, name, "metrics", nil)
	if err == nil {
		err = json.Unmarshal(v, &text)
		return text, err
	}
	// A local process of version 0.1.0 serves them over HTTP only.
	var s struct{ Metrics string }
	if v, serr := CallDaemon(ctx, c, name, "status", nil); serr != nil || json.Unmarshal(v, &s) != nil || s.Metrics == "" {
		return "", err
	}
	r, err := (&http.Client{Timeout: 10 * time.Second}).Get("http://" + s.Metrics + "/metrics")
	if err != nil {
		return "", err
	}
	defer func() { _ = r.Body.Close() }()
	if r.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", s.Metrics, r.Status)
	}
	b, err := io.ReadAll(r.Body)
	return string(b), err
}
