package auth

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

const (
	defaultLifetime = 30 * 24 * time.Hour
	// clockSlack is how long before its issue a certificate is valid.
	clockSlack = 24 * time.Hour
)

var errOtherCA = errors.New("the certificate is from the CA of another cluster")

// caName is the common name of the first CA. Later ones append their generation.
const caName = "Capstan CA"

// newCA creates a CA. It never expires, because every configuration file pins it.
func newCA(cluster wire.UUID, generation uint64) (cert, seed []byte, err error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, nil, err
	}
	ca := &x509.Certificate{
		Subject:   pkix.Name{CommonName: caName, SerialNumber: hex.EncodeToString(cluster[:])},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	if generation != 0 {
		ca.Subject.CommonName += " " + strconv.FormatUint(generation, 10)
	}
	if cert, err = x509.CreateCertificate(rand.Reader, ca, ca, public, private); err != nil {
		return nil, nil, fmt.Errorf("create CA: %w", err)
	}
	return cert, private.Seed(), nil
}

func newRing(cluster wire.UUID, required bool) (*keyring.Ring, error) {
	cert, key, err := newCA(cluster, 0)
	return &keyring.Ring{Epoch: 1, CACert: cert, CAKey: key, Required: required}, err
}

// generationOf returns 0 for a cluster's first CA, whose name has no number.
func generationOf(ca *x509.Certificate) uint64 {
	generation, _ := strconv.ParseUint(strings.TrimPrefix(ca.Subject.CommonName, caName+" "), 10, 64)
	return generation
}

// clusterOf returns the cluster that a CA was made for.
func clusterOf(ca *x509.Certificate) (wire.UUID, error) {
	b, err := hex.DecodeString(ca.Subject.SerialNumber)
	if err != nil || len(b) != len(wire.UUID{}) {
		return wire.UUID{}, errors.New("the CA is not that of a Capstan cluster")
	}
	return wire.UUID(b), nil
}

// Issued is a certificate with its CA, in DER.
type Issued struct {
	Cert []byte `json:"cert"`
	CA   []byte `json:"ca"`

	Next    *Issued `json:"next,omitempty"`    // from the CA that is replacing this one
	Private []byte  `json:"private,omitempty"` // in Next: the seed of a shared key's new pair
}

func (i Issued) all() []Issued {
	if i.Next == nil {
		return []Issued{i}
	}
	return []Issued{i, *i.Next}
}

// issue signs a certificate with each CA for the ring's key with this public half.
func issue(r *keyring.Ring, public []byte, now time.Time, lifetime time.Duration) (Issued, error) {
	k, ok := r.ByPublic(public)
	if !ok {
		return Issued{}, errors.New("the key was revoked")
	}
	issued, err := sign(r.CACert, r.CAKey, k, now, lifetime)
	if err != nil || r.Next == nil {
		return issued, err
	}
	if k.Private != nil {
		pair := nextPair(r.Next, k.Identity.Key)
		k.Public, k.Private = pair.Public, pair.Private
	}
	next, err := sign(r.Next.Cert, r.Next.Key, k, now, lifetime)
	issued.Next, next.Private = &next, k.Private
	return issued, err
}

func sign(caCert, caKey []byte, k keyring.Key, now time.Time, lifetime time.Duration) (Issued, error) {
	ca, err := x509.ParseCertificate(caCert)
	if err != nil || len(caKey) != ed25519.SeedSize {
		return Issued{}, errors.New("the cluster's CA is damaged")
	}
	cert := &x509.Certificate{
		Subject: pkix.Name{CommonName: k.Identity.Name}, URIs: []*url.URL{identityURI(k.Identity)},
		NotBefore: now.Add(-clockSlack), NotAfter: now.Add(lifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if k.Identity.Role == wire.RoleDaemon {
		cert.ExtKeyUsage = append(cert.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, ca, ed25519.PublicKey(k.Public), ed25519.NewKeyFromSeed(caKey))
	if err != nil {
		return Issued{}, fmt.Errorf("sign certificate of %q: %w", k.Identity.Name, err)
	}
	return Issued{Cert: der, CA: caCert}, nil
}

// identityURI encodes an identity, as in capstan:web?id=17&path=%2Fwww&ro=1&role=client.
func identityURI(id wire.Identity) *url.URL {
	q := url.Values{"role": {id.Role.String()}}
	if id.Key != 0 {
		q.Set("id", strconv.FormatUint(uint64(id.Key), 10))
	}
	if id.Path != "" {
		q.Set("path", id.Path)
	}
	if id.ReadOnly {
		q.Set("ro", "1")
	}
	if id.Snapshots {
		q.Set("snapshots", "1")
	}
	if id.RootSquash {
		q.Set("root_squash", "1")
	}
	return &url.URL{Scheme: "capstan", Opaque: id.Name, RawQuery: q.Encode()}
}

// parseIdentity refuses attributes that it does not know, because they may be restrictions.
func parseIdentity(name, query string) (*wire.Identity, error) {
	q, err := url.ParseQuery(query)
	if err != nil {
		return nil, err
	}
	id := &wire.Identity{Name: name}
	for attr := range q {
		switch value := q.Get(attr); attr {
		case "id":
			var n uint64
			n, err = strconv.ParseUint(value, 10, 64)
			id.Key = wire.KeyID(n)
		case "role":
			id.Role, err = wire.ParseRole(value)
		case "path":
			id.Path = value
		case "ro":
			id.ReadOnly = true
		case "snapshots":
			id.Snapshots = true
		case "root_squash":
			id.RootSquash = true
		default:
			err = fmt.Errorf("the key has the attribute %.40q, which this release does not know", attr)
		}
		if err != nil {
			return nil, err
		}
	}
	return id, keyring.Check(*id)
}

// verify returns the identity in a certificate that ca has signed. It leaves the dates to
// checkDates. The CA signs no intermediates, so there is no chain to build.
func verify(cert, ca *x509.Certificate) (*wire.Identity, error) {
	if cert.CheckSignatureFrom(ca) != nil {
		return nil, errOtherCA
	}
	return statedIdentity(cert)
}

// statedIdentity does not verify the certificate.
func statedIdentity(cert *x509.Certificate) (*wire.Identity, error) {
	if len(cert.URIs) != 1 || cert.PublicKeyAlgorithm != x509.Ed25519 {
		return nil, errors.New("the certificate states no identity")
	}
	return parseIdentity(cert.URIs[0].Opaque, cert.URIs[0].RawQuery)
}

// checkDates compares a certificate with the local clock, which the error calls whose.
func checkDates(cert *x509.Certificate, whose string) error {
	return checkDatesAt(time.Now(), cert, whose)
}

func checkDatesAt(now time.Time, cert *x509.Certificate, whose string) error {
	if !now.Before(cert.NotBefore) && !now.After(cert.NotAfter) {
		return nil
	}
	utc := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	return fmt.Errorf("the certificate of %q is valid from %s to %s, but %s clock says %s: check the clocks of the hosts",
		cert.Subject.CommonName, utc(cert.NotBefore), utc(cert.NotAfter), whose, utc(now))
}

func lifetimeOf(cert *x509.Certificate) time.Duration {
	return cert.NotAfter.Sub(cert.NotBefore) - clockSlack
}
