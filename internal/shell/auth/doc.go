// Package auth authenticates every connection of a cluster with mutual TLS 1.3.
//
//	host ── token or old certificate ──▶ Authority (in a monitor) ── edits ──▶ keyring, in Raft
//	  │ ◀────────── certificate ───────────┘                                      │ KeyMap
//	  └── Network.Dial ── TLS, then a verdict ──▶ Network.Listen ◀────────────────┘
//
// A key is an Ed25519 pair that lasts until it is revoked. Its certificate states its
// wire.Identity and lasts 30 days. A process renews the certificate in memory, and may do so with
// an expired one, so a host may be off for any time.
// Certificates name no host: a dialler checks only that the server has a daemon key.
//
// After the handshake the server sends a verdict, because a TLS alert cannot say why it refuses.
// Enrolment and renewal use another ALPN protocol on the monitors' port and never reach msgr.
//
// The CA is replaced in two edits of the keyring (replace.go). After the first, both CAs are
// trusted: each process gets a second certificate, saves it in its key file, and reports that
// (follow.go). Each connection uses the newest CA that both ends have (choice.go). The second edit
// retires the old CA: every process closes the streams that were opened under it (held.go), and
// their users reconnect. Secrets that the monitors knew change too: that of file tickets
// (ticket.go) and the private halves of shared keys.
//
// Start at network.go and listener.go, then authority.go.
package auth
