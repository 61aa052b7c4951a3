package msgr

import (
	"errors"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

type (
	unknownType    struct{}
	unknownVersion struct{ wire.Renew }
	unknownField   struct {
		wire.Renew
		Extra bool
	}
)

func (*unknownType) WireType() wire.Type  { return 0x7fff }
func (*unknownVersion) WireVersion() byte { return 99 }

type closeReport chan error

func (closeReport) Frames(*Conn, []Frame)       {}
func (r closeReport) Closed(_ *Conn, err error) { r <- err }

func TestUndecodableMessageEndsBothSides(t *testing.T) {
	for want, m := range map[string]wire.Message{"type 0x7fff": &unknownType{}, "version 99": &unknownVersion{}, "wire.Renew": &unknownField{}} {
		for _, lossless := range []bool{false, true} {
			ended, ctx, dial := make(closeReport, 2), ctxFor(t), DialWith
			if lossless {
				dial = DialSession
			}
			s := serve(t, TCP(), "127.0.0.1:0", func(*Conn) Handler { return ended }, Options{})
			c, err := dial(ctx, TCP(), s.Addr(), clientSelf, ended, Options{})
			if err != nil {
				t.Fatal(err)
			}
			if err := c.SendNow(1, m); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				select {
				case err = <-ended:
				case <-ctx.Done():
					err = ctx.Err()
				}
				if !errors.Is(err, ErrFeatures) || !strings.Contains(err.Error(), want) {
					t.Fatalf("%T, lossless %v: ended with %v", m, lossless, err)
				}
			}
		}
	}
}

func TestNewMessageIsNotSentToAnOldPeer(t *testing.T) {
	n := NewMemory()
	s := serve(t, n, "mem:old", func(*Conn) Handler { return funcs{} }, Options{Level: wire.Level1})
	c, err := Dial(ctxFor(t), n, s.Addr(), clientSelf, funcs{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Send(1, &wire.AdminCommand{}); !errors.Is(err, ErrFeatures) {
		t.Errorf("new message: %v", err)
	}
	if err := c.Send(2, &wire.Renew{}); err != nil {
		t.Errorf("released message: %v", err)
	}
}
