package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"
)

// Listener accepts HTTP or HTTPS.
type Listener struct {
	net.Listener
	URL string

	tls       *tls.Config // nil for HTTP
	listening context.Context
	stop      context.CancelFunc
}

// Listen binds addr. Without a certificate it serves plain HTTP.
func Listen(addr, certFile, keyFile string, log zerolog.Logger) (*Listener, error) {
	l, scheme := &Listener{}, "http://"
	if certFile != "" {
		cert := &certificate{certFile: certFile, keyFile: keyFile, log: log}
		if err := cert.load(); err != nil {
			return nil, err
		}
		l.tls, scheme = &tls.Config{GetCertificate: cert.get, MinVersion: tls.VersionTLS12}, "https://"
	}
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	if bound, ok := tcp.Addr().(*net.TCPAddr); ok && !bound.IP.IsLoopback() && l.tls == nil {
		log.Warn().Msg("without --tls-cert, others on the network can read the data and repeat requests")
	}
	l.Listener, l.URL = tcp, scheme+tcp.Addr().String()
	l.listening, l.stop = context.WithCancel(context.Background())
	return l, nil
}

// Close also ends the connections that have not made a request yet.
func (l *Listener) Close() error {
	l.stop()
	return l.Listener.Close()
}

// Accept returns the next connection.
func (l *Listener) Accept() (net.Conn, error) {
	tcp, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	conn, err := newClientConn(l.listening, tcp.(*net.TCPConn))
	switch {
	case err != nil:
		return nil, err
	case l.tls != nil:
		return tls.Server(conn, l.tls), nil
	}
	return conn, nil
}

const certificateRefresh = 10 * time.Second

// certificate follows its files, so that a renewal needs no restart.
type certificate struct {
	certFile, keyFile string
	log               zerolog.Logger

	mu      sync.Mutex
	current *tls.Certificate
	tried   time.Time
}

func (c *certificate) load() error {
	c.tried = time.Now()
	loaded, err := tls.LoadX509KeyPair(c.certFile, c.keyFile)
	if err != nil {
		return fmt.Errorf("certificate %s with key %s: %w", c.certFile, c.keyFile, err)
	}
	c.current = &loaded
	return nil
}

func (c *certificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.tried) > certificateRefresh {
		if err := c.load(); err != nil {
			c.log.Warn().Err(err).Msg("keeping the previous certificate")
		}
	}
	return c.current, nil
}
