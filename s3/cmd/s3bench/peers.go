package main

import (
	"crypto/rand"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/versity/versitygw/auth"
	"github.com/versity/versitygw/backend/meta"
	"github.com/versity/versitygw/backend/posix"
	"github.com/versity/versitygw/s3api"
	"github.com/versity/versitygw/s3api/middlewares"

	"github.com/capstan-fs/capstan/s3/internal/rig"
)

// peer is a server. Each starts with empty caches.
type peer struct {
	name       string
	start      func(options, *rig.Cluster) (*server, error)
	showsFiles bool // of the cluster
}

type server struct {
	*rig.Process
	id, secret string
	mount      string // that it needs
	metrics    string // the URL of the gateway's
}

func startCapstan(_ options, cluster *rig.Cluster) (*server, error) {
	key, err := cluster.Key(os.Geteuid())
	if err != nil {
		return nil, err
	}
	metrics, err := rig.FreeAddress()
	if err != nil {
		return nil, err
	}
	p, err := cluster.Gateway("--metrics-listen", metrics)
	return &server{Process: p, id: key.ID, secret: key.Secret, metrics: "http://" + metrics + "/metrics"}, err
}

func startVersitygw(_ options, cluster *rig.Cluster) (s *server, err error) {
	s = &server{id: "bench", secret: rand.Text()}
	if s.mount, err = cluster.Mount(); err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return s, s.run([]string{"SECRET=" + s.secret}, self, "-serve-posix", s.mount)
}

func servePosix(dir, addr string) error {
	be, err := posix.New(dir, meta.XattrMeta{}, posix.PosixOpts{})
	if err != nil {
		return err
	}
	root := middlewares.RootUserConfig{Access: "bench", Secret: os.Getenv("SECRET")}
	accounts := auth.NewIAMServiceSingle(auth.Account{Access: root.Access, Secret: root.Secret, Role: auth.RoleAdmin})
	api, err := s3api.New(be, root, region, accounts, nil, nil, nil, nil, s3api.WithQuiet(), s3api.WithKeepAlive(),
		s3api.WithConcurrencyLimiter(4096, 512))
	if err != nil {
		return err
	}
	return api.ServeMultiPort([]string{addr})
}

func startMinIO(o options, _ *rig.Cluster) (*server, error) {
	// The signer caches its keys by their ids.
	s, dir := &server{id: "minio", secret: rand.Text()}, filepath.Join(o.dir, "minio")
	if err := os.MkdirAll(filepath.Join(dir, bucket), 0o755); err != nil {
		return nil, err
	}
	env := []string{"HOME=" + o.dir, "MINIO_ROOT_USER=" + s.id, "MINIO_ROOT_PASSWORD=" + s.secret,
		"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off"}
	return s, s.run(env, o.minio, "server", "--quiet", dir, "--address")
}

// run appends a free address to the arguments, and waits until the server listens there.
func (s *server) run(env []string, program string, args ...string) error {
	addr, err := rig.FreeAddress()
	if err != nil {
		return err
	}
	cmd := exec.Command(program, append(args, addr)...)
	cmd.Env, cmd.Stderr = env, os.Stderr
	if s.Process, err = rig.Run(cmd, "http://"+addr); err != nil {
		return err
	}
	for range 600 {
		if conn, err := net.Dial("tcp", addr); err == nil {
			return conn.Close()
		}
		time.Sleep(50 * time.Millisecond)
	}
	return errors.New("it does not listen")
}
