// Package protocol translates between versitygw's backend interface and internal/app/s3/store.
//
// The library checks signatures and parses requests. It takes every key for an administrator's, so it
// applies no ACL or policy of its own: the store checks the file system's permissions.
//
// The library's strings point into buffers that the next request overwrites. Each is copied with text
// before the store gets it.
package protocol

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/rs/zerolog"
	"github.com/valyala/fasthttp"
	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/backend"
	"github.com/versity/versitygw/s3api/utils"
	"github.com/versity/versitygw/s3err"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
)

// Backend answers NotImplemented to all that it does not define.
type Backend struct {
	backend.BackendUnsupported
	Meter *Meter

	store     *store.Store
	log       zerolog.Logger
	unhealthy atomic.Bool
}

// NewBackend serves the buckets of a store.
func NewBackend(s *store.Store, log zerolog.Logger) *Backend {
	return &Backend{Meter: newMeter(log), store: s, log: log}
}

func (*Backend) String() string { return "Capstan" }

// Health fails or waits if every request would. It logs the first of a series of failures.
func (be *Backend) Health() error {
	err := be.store.Registry.Check()
	if was := be.unhealthy.Swap(err != nil); err != nil && !was {
		be.log.Error().Err(err).Msg("cannot serve requests: if the cluster refuses the gateway's key, restart it with a valid one")
	}
	return err
}

type requesterKey struct{}

// SetRequester must precede the handling of each request.
func SetRequester(ctx *fasthttp.RequestCtx, r store.Requester) { ctx.SetUserValue(requesterKey{}, r) }

func text(s *string) string { return strings.Clone(aws.ToString(s)) }

func quoted(etag string) *string { return new(`"` + etag + `"`) }

// httpOf returns the request, for what the library does not pass on.
func httpOf(ctx context.Context) *fasthttp.RequestCtx { return ctx.(*fasthttp.RequestCtx) }

// userOf returns whose signature the library has verified.
func (be *Backend) userOf(ctx context.Context) (registry.User, error) {
	account, _ := ctx.Value(string(utils.ContextKeyAccount)).(auth.Account)
	key, err := be.store.Registry.Key(account.Access)
	if errors.Is(err, registry.ErrNotFound) {
		return registry.User{}, s3err.GetAPIError(s3err.ErrAccessDenied)
	}
	return key.User, err
}

func (be *Backend) open(ctx context.Context, bucket string) (*store.Bucket, error) {
	user, err := be.userOf(ctx)
	if err != nil {
		return nil, err
	}
	b, err := be.store.Open(strings.Clone(bucket), user.Creds())
	if err != nil {
		return nil, err
	}
	b.Serve(ctx.Value(requesterKey{}).(store.Requester))
	return b, nil
}

// in runs op in a bucket as the request's user, and translates its error.
func (be *Backend) in(ctx context.Context, bucket string, op func(*store.Bucket) error) error {
	b, err := be.open(ctx, bucket)
	if err == nil {
		defer b.Close()
		err = op(b)
	}
	return be.s3Error(ctx, bucket, err)
}

// checkVersion accepts only the version that objects have in a bucket without versioning.
func checkVersion(id string) error {
	if id == "" || id == "null" {
		return nil
	}
	return s3err.GetInvalidArgumentErr(s3err.InvalidArgVersionId, id)
}
