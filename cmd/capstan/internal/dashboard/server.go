// Package dashboard implements `capstan dashboard`: one read-only page, and the JSON behind it.
//
//	monitors, ranks ──▶ poller ──▶ /api/state ──┐
//	ranks ───────────▶ inodeCache ─▶ /api/inode ──┼──▶ page/app.js
//	lock tables ───────────────────▶ /api/tables ─┘
//
// Pages only read what the poller has, so the cluster's work does not grow with their number. The
// files of the page hold no data and are public. Everything under /api needs the token.
package dashboard

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"strconv"
	"time"

	"golang.org/x/net/netutil"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/top"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
)

// DefaultListen is beside the usual port of metrics.
const DefaultListen = "127.0.0.1:9284"

// Limits of the HTTP server.
const (
	maxConnections = 128
	maxHeaderBytes = 32 << 10 // with a path of maxPathBytes, percent-encoded
	readTimeout    = 5 * time.Second
	writeTimeout   = 20 * time.Second
	idleTimeout    = 15 * time.Second
)

// Config says where and how to serve.
type Config struct {
	Listen            string
	TokenFile         string // "": a new token, which URL shows
	CertFile, KeyFile string // "": plain HTTP
}

// Server serves one dashboard.
type Server struct {
	cfg      Config
	token    string
	listener net.Listener
	poller   *poller
}

// Listen checks the configuration and opens the port. The admin client should follow the maps.
func Listen(cfg Config, env *connect.Env, admin *adminc.Client) (*Server, error) {
	if admin.ClientKey {
		return nil, top.ErrClientKey
	}
	var certs []tls.Certificate
	if cfg.CertFile != "" {
		cert, err := tls.LoadX509KeyPair(cfg.CertFile, cfg.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("TLS certificate: %w", err)
		}
		certs = append(certs, cert)
	}
	token, err := loadToken(cfg.TokenFile)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("%w: choose another address with --listen", err)
	}
	l = netutil.LimitListener(l, maxConnections)
	if certs != nil {
		l = tls.NewListener(l, &tls.Config{Certificates: certs, MinVersion: tls.VersionTLS12})
	}
	brief := *admin
	brief.LongWaits = true
	return &Server{cfg: cfg, token: token, listener: l, poller: newPoller(env, &brief)}, nil
}

func (s *Server) addr() *net.TCPAddr { return s.listener.Addr().(*net.TCPAddr) }

// URL is the address to open. A new token is its fragment, which browsers send to nobody.
func (s *Server) URL() string {
	scheme, host, fragment := "http", s.addr().String(), ""
	if s.cfg.CertFile != "" {
		scheme = "https"
	}
	if s.addr().IP.IsUnspecified() {
		host = net.JoinHostPort("localhost", strconv.Itoa(s.addr().Port))
	}
	if s.cfg.TokenFile == "" {
		fragment = "#token=" + s.token
	}
	return scheme + "://" + host + "/" + fragment
}

// Warning says what is unsafe about the address, if anything.
func (s *Server) Warning() error {
	if s.cfg.CertFile != "" || s.addr().IP.IsLoopback() {
		return nil
	}
	return fmt.Errorf("warning: other hosts can reach %s, and the token and file names travel unencrypted: "+
		"give --tls-cert and --tls-key, or listen on 127.0.0.1 and use ssh -L", s.cfg.Listen)
}

// Serve polls and serves until ctx ends.
func (s *Server) Serve(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.poller.start(ctx)
	server := &http.Server{Handler: newHandler(s.token, s.poller.state, newInodeCache(s.poller.askLocks).get),
		ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog: log.New(s.poller.env.Log, "", 0)}
	closed := make(chan error, 1)
	context.AfterFunc(ctx, func() { closed <- server.Close() })
	if err := server.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return <-closed
}
