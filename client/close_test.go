package client

import (
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/wire"
)

type recordingLink struct{ sent []wire.Message }

func (l *recordingLink) Send(_ uint64, m wire.Message) error {
	l.sent = append(l.sent, m)
	return nil
}

func (*recordingLink) Flush() {}
func (*recordingLink) Close() {}

// An export can begin a session just before Close, which would then wait for its end in vain.
func TestSessionThatOpensDuringCloseIsClosed(t *testing.T) {
	link := &recordingLink{}
	s := &session{c: &Client{now: func() int64 { return 0 }, closing: true}, num: 1, link: link, state: sessOpening}
	s.c.log = zerolog.Nop()
	s.onOpened(&wire.SessionOpened{})
	if n := len(link.sent); n == 0 || link.sent[n-1].WireType() != wire.TSessionClose {
		t.Errorf("sent %v", link.sent)
	}
}
