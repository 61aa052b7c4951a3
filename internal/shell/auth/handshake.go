package auth

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// ALPN protocols.
const (
	protoStream  = "capstan/1"         // a verdict, then msgr or Raft
	protoCertify = "capstan-certify/1" // a request, then a verdict
)

const handshakeTimeout = 10 * time.Second

// errHungUp is how a daemon without a key answers TLS. So does one that is stopping.
var errHungUp = errors.New("the peer closed the connection during the TLS handshake")

// request asks a monitor for a certificate. An empty one renews the certificate of the handshake.
type request struct {
	Secret []byte    `json:"secret,omitempty"` // of a join token
	Name   string    `json:"name,omitempty"`
	Role   wire.Role `json:"role,omitempty"`
	Public []byte    `json:"public,omitempty"`

	DiskSecrets []string `json:"disk_secrets,omitempty"` // fingerprints of those that encrypt a joining server

	CA       uint64 `json:"ca,omitempty"`       // a monitor that lacks this generation of the CA must not answer
	Leader   bool   `json:"leader,omitempty"`   // only the leader may answer
	Saved    uint64 `json:"saved,omitempty"`    // instead of a renewal: the key's file has this generation
	Exchange uint64 `json:"exchange,omitempty"` // instead of a renewal: convert Tickets to this generation
	Tickets  []byte `json:"tickets,omitempty"`
}

type outcome string

const (
	accepted  outcome = "accepted"
	denied    outcome = "denied"
	untrusted outcome = "untrusted"
	busy      outcome = "busy" // try again, or elsewhere
)

// verdict is the server's answer to a handshake or a request.
type verdict struct {
	Outcome outcome              `json:"outcome"`
	Reason  string               `json:"reason,omitempty"`
	Issued  Issued               `json:"issued,omitzero"`
	Mons    []clustermap.MonInfo `json:"mons,omitempty"`
	Final   bool                 `json:"final,omitempty"`   // from the leader: other monitors would say the same
	Monitor bool                 `json:"monitor,omitempty"` // the stream leads to a monitor's main port
	Tickets []byte               `json:"tickets,omitempty"`
}

func refuse(o outcome, format string, args ...any) verdict {
	return verdict{Outcome: o, Reason: fmt.Sprintf(format, args...)}
}

func revokedVerdict(id *wire.Identity) verdict { return refuse(denied, "key %q was revoked", id.Name) }

func (v verdict) err() error {
	switch v.Outcome {
	case accepted:
		return nil
	case denied:
		return fmt.Errorf("%w: %s", msgr.ErrDenied, v.Reason)
	case untrusted:
		return fmt.Errorf("%w: %s", msgr.ErrUntrusted, v.Reason)
	}
	return errors.New(v.Reason)
}

// send writes JSON behind a 16-bit length.
func send[T request | verdict](w io.Writer, m T) error {
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if len(b) > math.MaxUint16 {
		return fmt.Errorf("%T of %d bytes is too long", m, len(b))
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...))
	return err
}

func receive[T request | verdict](r io.Reader) (m T, err error) {
	var size uint16
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return m, err
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return m, err
	}
	err = json.Unmarshal(b, &m)
	return m, err
}

// tlsConfig is what both sides share.
func tlsConfig(protos ...string) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: protos, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true}
}

func (c *credential) forTLS() *tls.Certificate {
	return &tls.Certificate{Certificate: [][]byte{c.cert.Raw, c.ca.Raw}, PrivateKey: c.private, Leaf: c.cert}
}

// dialler is the client's side of a handshake.
type dialler struct {
	own        credentials // nil during enrolment
	serverName string      // lists the CAs that check accepts
	// check verifies a server's chain, which is never empty, before anything is sent to it.
	check func(chain []*x509.Certificate) error
}

// startClient does the dialler's half of the handshake.
func startClient(g *msgr.Guarded, d dialler, proto string) error {
	cfg, shown := tlsConfig(proto), &tls.Certificate{}
	cfg.ServerName = d.serverName
	cfg.InsecureSkipVerify = true // the built-in check wants a host name; VerifyConnection replaces it
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if d.own != nil {
			same, _ := d.own.forPeer(s.PeerCertificates) // check reports the error, unless it has a fingerprint
			shown = cmp.Or(same, d.own.newest()).forTLS()
		}
		return d.check(s.PeerCertificates)
	}
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return shown, nil }
	_, err := g.StartTLS(tls.Client, cfg)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return errHungUp
	}
	return err
}

// verifyServer checks that cert is that of a daemon of ca's cluster.
func verifyServer(cert, ca *x509.Certificate) (*wire.Identity, error) {
	id, err := verify(cert, ca)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: server: %w", msgr.ErrUntrusted, err)
	case id.Role != wire.RoleDaemon:
		return nil, fmt.Errorf("%w: the server has the %v key %q and is no daemon", msgr.ErrUntrusted, id.Role, id.Name)
	}
	return id, nil
}

// bounded runs the opening of a stream within ctx and handshakeTimeout. It closes the stream on
// an error.
func bounded(ctx context.Context, nc net.Conn, open func() error) error {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = nc.Close() })
	err := open()
	if !stop() {
		return fmt.Errorf("TLS handshake: %w", ctx.Err())
	}
	if err != nil {
		_ = nc.Close()
	}
	return err
}
