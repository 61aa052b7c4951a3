package mount

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/wire"
)

// Probe creates a file, fsyncs it, reads it back and removes it, through the client library.
func Probe(ctx context.Context, e *connect.Env) error {
	cl, mons, err := DialClient(ctx, e, "probe")
	if err != nil {
		return err
	}
	defer mons.Close()
	err = probe(cl, callerOf(ctx))
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	closeCtx, done := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer done()
	return errors.Join(err, cl.Close(closeCtx))
}

func probe(cl *client.Client, k *client.Caller) (err error) {
	name := fmt.Sprintf(".capstan-probe-%d-%x", os.Getpid(), time.Now().UnixNano())
	text := []byte("written, synced and read back\n")
	step := func(what string, e error) {
		if err == nil && e != nil {
			err = fmt.Errorf("probe file: %s: %w", what, e)
		}
	}
	_, f, e := cl.Create(k, wire.RootIno, name, 0o600, 0, uint32(os.O_RDWR|os.O_CREATE|os.O_EXCL))
	step("create", e)
	if err != nil {
		return err
	}
	_, e = cl.Write(k, f, text, 0, client.WriteFlags{})
	step("write", e)
	step("fsync", cl.Fsync(k, f))
	got, e := cl.Read(k, f, 0, len(text)+1)
	step("read", e)
	if err == nil && !bytes.Equal(got, text) {
		err = fmt.Errorf("probe file: wrote %q, read %q", text, got)
	}
	cl.Release(f)
	step("unlink", cl.Unlink(k, wire.RootIno, name))
	return err
}
