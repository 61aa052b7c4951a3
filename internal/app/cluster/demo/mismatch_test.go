package demo

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// futureNetwork sends one message type with a version that no daemon knows.
type futureNetwork struct {
	msgr.Network
	typ wire.Type
}

func (n futureNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	return futureConn{c, n.typ}, err
}

type futureConn struct {
	net.Conn
	typ wire.Type
}

// Write relies on small frames being written whole. See docs/formats.md for the offsets.
func (c futureConn) Write(b []byte) (int, error) {
	le, table := binary.LittleEndian, crc32.MakeTable(crc32.Castagnoli)
	b = slices.Clone(b)
	for frame := b; len(frame) > 0; {
		front := frame[48 : 48+le.Uint32(frame[8:])]
		if wire.Type(le.Uint16(frame[4:])) == c.typ {
			front[0] = 99
			le.PutUint32(frame[44:], crc32.Update(crc32.Checksum(frame[:44], table), table, front))
		}
		frame = frame[48+len(front)+int(le.Uint32(frame[12:])):]
	}
	return c.Conn.Write(b)
}

type lockedLog struct {
	sync.Mutex
	text string
}

func (l *lockedLog) Write(b []byte) (int, error) {
	l.Lock()
	defer l.Unlock()
	l.text += string(b)
	return len(b), nil
}

func (l *lockedLog) String() string {
	l.Lock()
	defer l.Unlock()
	return l.text
}

func TestIncompatibleClientFailsInsteadOfHanging(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.TimeLeft(t))
	defer cancel()
	c := conf.Default()
	c.OSDs = 1
	local, err := Open(t.TempDir(), c)
	if err != nil {
		t.Fatal(err)
	}
	var daemons, client lockedLog
	local.Env.Log = zerolog.New(&daemons).Level(zerolog.ErrorLevel)
	if err := local.Start(ctx); err != nil {
		t.Fatal(err)
	}
	for _, typ := range []wire.Type{wire.THello, wire.TMonSubscribe, wire.TSessionOpen, wire.TOSDOp, wire.TRequest} {
		env := &connect.Env{Net: futureNetwork{local.Env.Net, typ}, Conf: c, Log: zerolog.New(&client).Level(zerolog.ErrorLevel)}
		err := mount.Probe(ctx, env)
		if err == nil || ctx.Err() != nil {
			t.Fatalf("%v: %v", typ, err)
		}
		t.Log(err)
		want := fmt.Sprintf("%v: unknown record version 99", typ)
		if !strings.Contains(err.Error()+client.String(), want) || !strings.Contains(daemons.String(), want) {
			t.Errorf("%q is not reported at both ends: %v\nmount: %s\ndaemons: %s", want, err, &client, &daemons)
		}
	}
	if _, err := local.Close(ctx); err != nil {
		t.Error(err)
	}
}
