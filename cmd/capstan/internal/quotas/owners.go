package quotas

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/accounts"
	"github.com/capstan-fs/capstan/wire"
)

// Owners translates between owners and their names.
type Owners struct{ Users, Groups *accounts.Directory }

// NewOwners begins with empty caches.
func NewOwners() Owners { return Owners{accounts.Users(), accounts.Groups()} }

// Parse takes a kind of owner, and a name or number.
func (o Owners) Parse(kind, name string) (wire.Owner, error) {
	switch {
	case kind == DefaultUser && name == "":
		return wire.DefaultUser, nil
	case kind == User:
		id, err := o.Users.ID(name)
		return wire.UserOwner(id), err
	case kind == Group:
		id, err := o.Groups.ID(name)
		return wire.GroupOwner(id), err
	}
	return 0, fmt.Errorf("%.40q %.40q: give user NAME, group NAME, or default-user without a name", kind, name)
}

// Describe returns "user NAME", "group NAME" or "the default user".
func (o Owners) Describe(owner wire.Owner) string {
	switch owner.Kind() {
	case wire.OwnerUser:
		return "user " + o.Users.Name(uint32(owner.ID()))
	case wire.OwnerGroup:
		return "group " + o.Groups.Name(uint32(owner.ID()))
	}
	return owner.String()
}
