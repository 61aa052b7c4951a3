package csi

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base64"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// SealSecretEnv is the environment variable that holds Options.SealSecret.
const SealSecretEnv = "CAPSTAN_CSI_SEAL_SECRET"

const (
	sealedField   = "sealedConfig"
	minSealSecret = 32
)

// sealer encrypts a mount's configuration for the publish context, which Kubernetes does not treat
// as a secret. It spares the nodes an admin key.
type sealer struct{ aead cipher.AEAD }

// newSealer returns nil for an empty secret.
func newSealer(secret string) (*sealer, error) {
	if secret == "" {
		return nil, nil
	}
	if len(secret) < minSealSecret {
		return nil, fmt.Errorf("$%s needs at least %d random characters", SealSecretEnv, minSealSecret)
	}
	key := sha256.Sum256([]byte(secret))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return &sealer{aead}, err
}

func (s *sealer) seal(config, id, node string) map[string]string {
	box := s.aead.Seal(nil, nil, []byte(config), []byte(node+"/"+id))
	return map[string]string{sealedField: base64.StdEncoding.EncodeToString(box)}
}

func (s *sealer) open(publishContext map[string]string, id, node string) (string, error) {
	box, err := base64.StdEncoding.DecodeString(publishContext[sealedField])
	if err == nil {
		box, err = s.aead.Open(nil, nil, box, []byte(node+"/"+id))
	}
	if err != nil {
		return "", status.Errorf(codes.FailedPrecondition,
			"node %s has no key for volume %s: it is not attached, or was attached with another seal secret", node, id)
	}
	return string(box), nil
}
