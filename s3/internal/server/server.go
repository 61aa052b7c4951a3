// Package server runs versitygw's S3 API on a listener. Of the library it starts nothing else: no
// other store of accounts, no admin API, no events and no web page.
package server

import (
	"context"
	"crypto/rand"
	"errors"
	"reflect"
	"time"

	"github.com/gofiber/fiber/v3"
	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/backend"
	"github.com/versity/versitygw/metrics"
	"github.com/versity/versitygw/s3api"
	"github.com/versity/versitygw/s3api/middlewares"
)

const (
	maxConnections = 4096
	maxRequests    = 512 // in progress; a further one gets SlowDown

	headerTimeout = 30 * time.Second
	stallTimeout  = time.Minute // without progress of a body, either way
	idleTimeout   = 2 * time.Minute
	stopTimeout   = 15 * time.Second
)

// Server is one gateway's HTTP server.
type Server struct{ app *fiber.App }

// Backend serves the requests.
type Backend interface {
	backend.Backend
	// Health fails or waits if every request would.
	Health() error
}

// New assembles a server.
func New(be Backend, accounts auth.IAMService, meter metrics.Manager, region string) (*Server, error) {
	root := middlewares.RootUserConfig{Access: rand.Text(), Secret: rand.Text()} // the library needs one; nobody learns it
	api, err := s3api.New(be, root, region, accounts, nil, nil, nil, meter,
		s3api.WithQuiet(), s3api.WithKeepAlive(), s3api.WithDisableACL(),
		s3api.WithConcurrencyLimiter(maxConnections, maxRequests), s3api.WithMiddleware("/", gate(meter, region)))
	if err != nil {
		return nil, err
	}
	app, err := appOf(api)
	if err != nil {
		return nil, err
	}
	http := app.Server()
	http.HeaderReceived = deferExpect
	http.Handler = exchange((&health{check: be.Health}).before(http.Handler))
	http.Name = "Capstan"
	http.ReadTimeout, http.IdleTimeout = headerTimeout, idleTimeout
	http.DisablePreParseMultipartForm = true // it would store any form in /tmp before a signature is checked
	return &Server{app}, nil
}

// appOf takes a private field. The library has no option for timeouts or for a listener of our own.
func appOf(api *s3api.S3ApiServer) (*fiber.App, error) {
	field := reflect.ValueOf(api).Elem().FieldByName("app")
	if !field.IsValid() || field.Type() != reflect.TypeFor[*fiber.App]() {
		return nil, errors.New("this version of versitygw keeps its server elsewhere")
	}
	return (*fiber.App)(field.UnsafePointer()), nil
}

// Serve serves until ctx ends, and then gives the requests in progress some time.
func (s *Server) Serve(ctx context.Context, l *Listener) error {
	ended := make(chan error, 1)
	go func() { ended <- s.app.Listener(l, fiber.ListenConfig{DisableStartupMessage: true}) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	err := s.app.ShutdownWithTimeout(stopTimeout)
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("stopped with requests in progress")
	}
	return err
}
