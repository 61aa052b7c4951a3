package fuse

import (
	"bytes"
	"encoding/binary"
	"strings"
	"syscall"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/rs/zerolog"
)

// request builds a request about the root with the given words as its body.
func request(op uint32, body ...uint32) []byte {
	b := make([]byte, inHeader)
	for _, w := range body {
		b = binary.NativeEndian.AppendUint32(b, w)
	}
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	binary.NativeEndian.PutUint32(b[4:], op)
	binary.NativeEndian.PutUint64(b[16:], rootNode)
	return b
}

func TestReadInit(t *testing.T) {
	const all = 1<<32 - 1
	for _, c := range []struct {
		name, env string
		body      []uint32
		want      protocol
		err       string
	}{
		{name: "Linux 4.18", body: []uint32{7, 27, 0, 5}, want: protocol{27, 5}},
		{name: "second flags word", body: []uint32{7, 45, 0, all, 3}, want: protocol{45, 3<<32 | all}},
		{name: "masked", env: "7.34", body: []uint32{7, 45, 0, all, all}, want: protocol{34, 1<<30 - 1}},
		{name: "RHEL 9.4", body: []uint32{7, 37, 0, all, fuse.CAP_HAS_EXPIRE_ONLY >> 32}, want: protocol{37, all}},
		{name: "too old", body: []uint32{7, 26, 0, 0}, err: "Linux 4.18"},
		{name: "bad mask", env: "old", body: []uint32{7, 45, 0, 0}, err: protocolEnv},
		{name: "cut off", body: []uint32{7, 45}, err: "not INIT"},
	} {
		t.Setenv(protocolEnv, c.env)
		_, got, err := readInit(request(opInit, c.body...))
		if c.err == "" && (err != nil || got != c.want) {
			t.Errorf("%s: %+v, %v; want %+v", c.name, got, err, c.want)
		}
		if c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)) {
			t.Errorf("%s: error %v, want one with %q", c.name, err, c.err)
		}
	}
}

type panicking struct{ fuse.RawFileSystem }

func (panicking) GetAttr(<-chan struct{}, *fuse.GetAttrIn, *fuse.AttrOut) fuse.Status {
	panic("broken handler")
}

func TestHandlerPanicIsLoggedWithItsStack(t *testing.T) {
	var log bytes.Buffer
	opt := logPanics(fuse.MountOptions{}, zerolog.New(&log).Level(zerolog.ErrorLevel))
	reply := make([]byte, 1024)
	fuse.NewProtocolServer(panicking{fuse.NewDefaultRawFileSystem()}, opt).
		HandleRequest([][]byte{request(opGetattr, 0, 0, 0, 0)}, [][]byte{reply})
	if errno := syscall.Errno(-binary.NativeEndian.Uint32(reply[4:])); errno != syscall.EIO {
		t.Errorf("the request ends with %v, want EIO", errno)
	}
	for _, want := range []string{"broken handler", "panicking.GetAttr"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, &log)
		}
	}
}
