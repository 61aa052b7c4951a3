package auth

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// nextPrefix marks the PEM blocks of a key's second credential. Version 0.2.0 skips them.
const nextPrefix = "NEXT "

// credential is a private key with its certificate and CA.
type credential struct {
	private    ed25519.PrivateKey
	cert, ca   *x509.Certificate
	generation uint64 // of the CA
	identity   *wire.Identity
	cluster    wire.UUID
}

// credentials holds one credential of a key for each CA that its holder trusts, oldest first. There
// are two while the CA is being replaced. A connection uses one CA in both directions.
type credentials []*credential

func newCredential(private ed25519.PrivateKey, issued Issued) (c *credential, err error) {
	c = (&credential{private: private})
	if len(issued.Private) == ed25519.SeedSize {
		c.private = ed25519.NewKeyFromSeed(issued.Private)
	}
	if c.cert, err = x509.ParseCertificate(issued.Cert); err != nil {
		return nil, err
	}
	if c.ca, err = x509.ParseCertificate(issued.CA); err != nil {
		return nil, err
	}
	if c.cluster, err = clusterOf(c.ca); err != nil {
		return nil, err
	}
	if c.identity, err = verify(c.cert, c.ca); err != nil {
		return nil, err
	}
	if !c.private.Public().(ed25519.PublicKey).Equal(c.cert.PublicKey) {
		return nil, errors.New("the certificate is not that of the private key")
	}
	c.generation = generationOf(c.ca)
	return c, nil
}

// newCredentials takes all that a monitor has issued for a new key.
func newCredentials(private ed25519.PrivateKey, issued Issued) (cs credentials, err error) {
	for _, one := range issued.all() {
		c, err := newCredential(private, one)
		if err != nil {
			return nil, err
		}
		cs = append(cs, c)
	}
	return cs, nil
}

// parseCredentials reads the value of auth_key or auth_daemon_key.
func parseCredentials(text string) (cs credentials, err error) {
	parts := []string{text}
	if i := strings.Index(text, "-----BEGIN "+nextPrefix); i >= 0 {
		parts = []string{text[:i], strings.ReplaceAll(text[i:], " "+nextPrefix, " ")}
	}
	for _, part := range parts {
		pair, err := tls.X509KeyPair([]byte(part), []byte(part))
		if err != nil {
			return nil, err
		}
		private, ok := pair.PrivateKey.(ed25519.PrivateKey)
		if !ok || len(pair.Certificate) != 2 {
			return nil, errors.New("it should hold an Ed25519 key, its certificate and the CA's certificate")
		}
		c, err := newCredential(private, Issued{Cert: pair.Certificate[0], CA: pair.Certificate[1]})
		if err != nil {
			return nil, err
		}
		if cs != nil && (*c.identity != *cs[0].identity || c.cluster != cs[0].cluster || c.generation <= cs[0].generation) {
			return nil, errors.New("its two certificates do not belong together")
		}
		cs = append(cs, c)
	}
	return cs, nil
}

// parseCredential is parseCredentials for what both have in common: identity and cluster.
func parseCredential(text string) (*credential, error) {
	cs, err := parseCredentials(text)
	if err != nil {
		return nil, err
	}
	return cs[0], nil
}

func (cs credentials) encode() (text string, err error) {
	prefix := ""
	for _, c := range cs {
		private, err := x509.MarshalPKCS8PrivateKey(c.private)
		if err != nil {
			return "", err
		}
		block := func(kind string, der []byte) string {
			return string(pem.EncodeToMemory(&pem.Block{Type: prefix + kind, Bytes: der}))
		}
		text += block("PRIVATE KEY", private) + block("CERTIFICATE", c.cert.Raw) + block("CERTIFICATE", c.ca.Raw)
		prefix = nextPrefix
	}
	return text, nil
}

func (cs credentials) newest() *credential { return cs[len(cs)-1] }

// of returns the credential from the CA of a generation, or nil.
func (cs credentials) of(generation uint64) *credential {
	if i := slices.IndexFunc(cs, func(c *credential) bool { return c.generation == generation }); i >= 0 {
		return cs[i]
	}
	return nil
}

// behind reports whether other has a CA that cs has yet to get, or has given up one that cs trusts.
func (cs credentials) behind(other credentials) bool {
	return cs[0].generation < other[0].generation ||
		cs[0].generation == other[0].generation && cs.newest().generation < other.newest().generation
}

// newKey generates a key pair, has certify register its public half, and returns it as PEM.
func newKey(certify func(public []byte) (Issued, error)) (string, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return "", err
	}
	issued, err := certify(public)
	if err != nil {
		return "", err
	}
	cs, err := newCredentials(private, issued)
	if err != nil {
		return "", fmt.Errorf("new certificate: %w", err)
	}
	return cs.encode()
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// KeyName is the name for the key of a host, such as server.node1.
func KeyName(kind, host string) string {
	return strings.TrimRight(fmt.Sprintf("%s.%.100s", kind, notInName.ReplaceAllString(host, "-")), ".-")
}
