package attach

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
)

const (
	sealLink  = ownrecords.CSI + "/seal"
	claimsDir = ownrecords.CSI + "/" + ownrecords.Claims + "/"
)

// Claim is the PersistentVolumeClaim for which a volume was made.
type Claim struct {
	Namespace   string   `json:"namespace"`
	Name        string   `json:"name"`
	AccessModes []string `json:"access_modes"`
}

// KeepSeal returns the seal that the file system has. If it has none, that is the proposed one from now on.
func (r *Registry) KeepSeal(ctx context.Context, proposed string) (seal string, err error) {
	err = r.withSession(ctx, func(s session) error {
		if err := s.link(sealLink, proposed); err != nil {
			return err
		}
		seal, err = s.readLink(sealLink)
		return err
	})
	return seal, err
}

// RecordClaim stores a volume's claim, unless it has one. Package volume removes the claim with its volume.
func (r *Registry) RecordClaim(ctx context.Context, volume string, claim Claim) error {
	text, err := json.Marshal(claim)
	if err != nil {
		return err
	}
	return r.withSession(ctx, func(s session) error { return s.link(claimsDir+volume, string(text)) })
}

// Claims returns all, by volume.
func (r *Registry) Claims(ctx context.Context) (map[string]Claim, error) {
	claims := map[string]Claim{}
	err := r.withSession(ctx, func(s session) error {
		volumes, err := s.list(path.Clean(claimsDir))
		if err != nil {
			return err
		}
		for _, volume := range volumes {
			text, err := s.readLink(claimsDir + volume)
			if errors.Is(err, syscall.ENOENT) {
				continue
			}
			var claim Claim
			if err == nil {
				err = json.Unmarshal([]byte(text), &claim)
			}
			if err != nil {
				return fmt.Errorf("the claim of volume %q: %w", volume, err)
			}
			claims[volume] = claim
		}
		return nil
	})
	return claims, err
}

// link makes a symbolic link unless there is one. A link appears whole or not at all.
func (s session) link(name, target string) error {
	dir, err := s.walk(path.Dir(name), true)
	if err != nil {
		return err
	}
	_, err = s.fs.Mknod(s.caller, dir, path.Base(name), client.Make{Mode: syscall.S_IFLNK | 0o777, Target: target})
	if errors.Is(err, syscall.EEXIST) {
		return nil
	}
	return err
}

func (s session) readLink(name string) (string, error) {
	dir, err := s.walk(path.Dir(name), false)
	if err != nil {
		return "", err
	}
	ino, err := s.record(dir, name, syscall.S_IFLNK)
	if err != nil {
		return "", err
	}
	return s.fs.Readlink(s.caller, ino)
}
