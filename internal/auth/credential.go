package auth

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// credential is a private key with its certificate and CA.
type credential struct {
	private  ed25519.PrivateKey
	cert, ca *x509.Certificate
	identity *wire.Identity
	cluster  wire.UUID
}

func newCredential(private ed25519.PrivateKey, issued Issued) (c *credential, err error) {
	c = &credential{private: private}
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
	if !private.Public().(ed25519.PublicKey).Equal(c.cert.PublicKey) {
		return nil, errors.New("the certificate is not that of the private key")
	}
	return c, nil
}

// parseCredential reads the value of auth_key or auth_daemon_key.
func parseCredential(text string) (*credential, error) {
	pair, err := tls.X509KeyPair([]byte(text), []byte(text))
	if err != nil {
		return nil, err
	}
	private, ok := pair.PrivateKey.(ed25519.PrivateKey)
	if !ok || len(pair.Certificate) != 2 {
		return nil, errors.New("it should hold an Ed25519 key, its certificate and the CA's certificate")
	}
	return newCredential(private, Issued{Cert: pair.Certificate[0], CA: pair.Certificate[1]})
}

func (c *credential) encode() (string, error) {
	private, err := x509.MarshalPKCS8PrivateKey(c.private)
	if err != nil {
		return "", err
	}
	block := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return block("PRIVATE KEY", private) + block("CERTIFICATE", c.cert.Raw) + block("CERTIFICATE", c.ca.Raw), nil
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
	c, err := newCredential(private, issued)
	if err != nil {
		return "", fmt.Errorf("new certificate: %w", err)
	}
	return c.encode()
}

var notInName = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// KeyName is the name for the key of a host, such as server.node1.
func KeyName(kind, host string) string {
	return strings.TrimRight(fmt.Sprintf("%s.%.100s", kind, notInName.ReplaceAllString(host, "-")), ".-")
}
