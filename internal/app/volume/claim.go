package volume

import (
	"fmt"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

// forgetClaim removes the record of the Kubernetes claim that a volume was made for, if there is one.
// Otherwise a later volume of that name would be reserved for that claim.
func (t *tree) forgetClaim(name string) error {
	claims, err := t.claimsDir()
	if err == nil {
		err = t.Unlink(t.caller(), claims, name)
	}
	if missing(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("remove the record of its claim: %w", err)
	}
	return t.Sync(t.ctx)
}

// claimsDir takes a user's /.csi for none, so that such a directory cannot make a removal fail.
func (t *tree) claimsDir() (wire.Ino, error) {
	csi, err := t.lookup(wire.RootIno, ownrecords.CSI)
	if err != nil {
		return 0, err
	}
	f, err := t.Permissions(t.caller(), csi.Ino)
	if err != nil {
		return 0, err
	}
	if !ownrecords.IsTree(true, ownrecords.CSI, f) {
		return 0, syscall.ENOENT
	}
	claims, err := t.lookup(csi.Ino, ownrecords.Claims)
	return claims.Ino, err
}
