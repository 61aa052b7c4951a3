package protocol

import (
	"errors"
	"strings"

	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/s3err"

	"github.com/capstan-fs/capstan/internal/app/s3/registry"
)

// accounts gives the library the secrets of the registry. Only `capstan s3 key` changes them.
type accounts struct{ be *Backend }

// Accounts returns the access keys.
func (be *Backend) Accounts() auth.IAMService { return accounts{be} }

func (a accounts) GetUserAccount(access string) (auth.Account, error) {
	key, err := a.be.store.Registry.Key(strings.Clone(access))
	switch {
	case errors.Is(err, registry.ErrNotFound):
		return auth.Account{}, auth.ErrNoSuchUser
	case err != nil:
		a.be.log.Error().Err(err).Msg("cannot read an access key")
		return auth.Account{}, s3err.GetAPIError(s3err.ErrInternalError)
	}
	return auth.Account{Access: key.ID, Secret: key.Secret, Role: auth.RoleAdmin, UserID: int(key.UID), GroupID: int(key.GID)}, nil
}

// ResolveAccounts finds no grantee missing. The library asks before CreateBucket, and no ACL is kept.
func (accounts) ResolveAccounts([]string) (missing []string, _ error) { return nil, nil }

var errNotImplemented = s3err.GetAPIError(s3err.ErrNotImplemented)

func (accounts) CreateAccount(auth.Account) error                  { return errNotImplemented }
func (accounts) UpdateUserAccount(string, auth.MutableProps) error { return errNotImplemented }
func (accounts) DeleteUserAccount(string) error                    { return errNotImplemented }
func (accounts) ListUserAccounts() ([]auth.Account, error)         { return nil, errNotImplemented }
func (accounts) Shutdown() error                                   { return nil }
