// Command capstan-s3 is the S3 gateway, which `capstan s3 serve` runs.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/app/s3/serving"
	"github.com/capstan-fs/capstan/internal/app/s3/store"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/logs"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/s3/internal/protocol"
	"github.com/capstan-fs/capstan/s3/internal/server"
)

const closeTimeout = 10 * time.Second

func main() {
	var o serving.Options
	o.Flags(pflag.CommandLine)
	pflag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends a stop that takes too long
	if err := run(ctx, &o); err != nil {
		proc.NotifyParent("", err)
		logs.Printf("capstan s3 serve: %s\n", printable.Message(err.Error(), os.Args))
		logs.Flush()
		os.Exit(1)
	}
	logs.Flush()
}

func run(ctx context.Context, o *serving.Options) (err error) {
	if pflag.NArg() > 0 {
		return errors.New("it takes only flags (--help lists them)")
	}
	if err := o.Check(); err != nil {
		return err
	}
	env, err := environment(o)
	if err != nil {
		return err
	}
	listener, err := server.Listen(o.Listen, o.TLSCert, o.TLSKey, env.Log)
	if err != nil {
		return err
	}
	session, err := vfs.ConnectServer(ctx, env, "s3 "+listener.Addr().String())
	if err != nil {
		return err
	}
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		err = errors.Join(err, session.Close(closing))
	}()
	objects, err := store.New(session, env.Log)
	if err != nil {
		return err
	}
	backend := protocol.NewBackend(objects, env.Log)
	gateway, err := server.New(backend, backend.Accounts(), backend.Meter, o.Region)
	if err != nil {
		return err
	}
	env.ServeMetrics()
	env.Metrics.Add("s3", backend.Metrics)
	go objects.SweepUntil(ctx)
	env.Log.Info().Str("url", listener.URL).Msg("serving S3")
	proc.NotifyParent(listener.URL, nil)
	return gateway.Serve(ctx, listener)
}

func environment(o *serving.Options) (*connect.Env, error) {
	c, err := conf.Load(conf.Find(o.Conf))
	if err == nil {
		err = c.ApplyEnvironment(os.Getenv)
	}
	if err == nil {
		err = o.Settings.Apply(c)
	}
	if err != nil {
		return nil, err
	}
	if len(c.MonAddrs) == 0 {
		return nil, fmt.Errorf("%s names no monitors: set mon_addrs", c.Path)
	}
	c.Wrong = conf.Default().Wrong
	log, err := connect.Logger(c.LogLevel, os.Stderr)
	if err != nil {
		return nil, err
	}
	if socket := os.Getenv(serving.RelayEnv); socket != "" {
		return &connect.Env{Net: serving.Relayed(socket), Conf: c, Log: log}, nil
	}
	return connect.NewEnv(c, log)
}
