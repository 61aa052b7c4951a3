package mon

import "github.com/capstan-fs/capstan/internal/shell/auth/keyring"

// KeyringEdit changes the cluster's keys.
type KeyringEdit struct {
	_msgpack struct{} `msgpack:",as_array"`
	Edit     keyring.Edit
}

func (c *KeyringEdit) String() string { return c.Edit.String() }

func (c *KeyringEdit) apply(e *edit) (err error) {
	if e.keys, err = e.old.Keys.Apply(&c.Edit); err != nil {
		return refuse(EINVAL, "%v", err)
	}
	return nil
}
