package auth

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// The two ends of a connection agree on a CA in the handshake. The dialler lists those that it
// trusts as the TLS server name. The server uses the newest of them that it has, and the dialler
// answers with its certificate from the same CA. Version 0.2.0 lists none and gets the oldest.

// errReplacedCA is how a process with an outdated key file sees the cluster. It cannot verify that,
// so an administrator must supply the new CA's fingerprint.
var errReplacedCA = errors.New("the cluster's CA has been replaced: run `capstan auth renew --ca FINGERPRINT` " +
	"on this host, with the fingerprint that `capstan auth ca` prints on a server")

var errRetiredCA = errors.New("the certificate is from a CA that has been replaced")

// caLabel abbreviates a fingerprint. It only selects a CA, and proves nothing.
func caLabel(fingerprint string) string { return fingerprint[:16] }

// serverName lists the CAs of a dialler.
func (cs credentials) serverName() string {
	var labels []string
	for _, c := range cs {
		labels = append(labels, caLabel(fingerprint(c.ca.Raw)))
	}
	return strings.Join(labels, ".")
}

// forDialler returns the credential that a server shows.
func (cs credentials) forDialler(serverName string) *credential {
	for _, c := range slices.Backward(cs[1:]) {
		if strings.Contains(serverName, caLabel(fingerprint(c.ca.Raw))) {
			return c
		}
	}
	return cs[0]
}

// forPeer returns the credential from the CA that a peer's chain ends in, without verifying it.
func (cs credentials) forPeer(chain []*x509.Certificate) (*credential, error) {
	ca := chain[len(chain)-1]
	if i := slices.IndexFunc(cs, func(c *credential) bool { return c.ca.Equal(ca) }); i >= 0 {
		return cs[i], nil
	}
	switch cluster, err := clusterOf(ca); {
	case err != nil || cluster != cs[0].cluster:
	case generationOf(ca) > cs.newest().generation:
		return nil, errReplacedCA
	case generationOf(ca) < cs[0].generation:
		return nil, errRetiredCA
	}
	return nil, errOtherCA
}

// verifyServer checks that a chain is that of a daemon whose key is in force.
func (t *trust) verifyServer(own credentials, chain []*x509.Certificate) (*wire.Identity, *credential, error) {
	cred, err := own.forPeer(chain)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: server: %w", msgr.ErrUntrusted, err)
	}
	id, err := verifyServer(chain[0], cred.ca)
	if err == nil && t.validity(id).Err() != nil {
		return nil, nil, fmt.Errorf("%w: the server's key %q was revoked", msgr.ErrUntrusted, id.Name)
	}
	return id, cred, err
}
