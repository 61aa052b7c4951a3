// Package serving is what capstan and capstan-s3 agree on: the flags of a gateway, where its program
// is, and how it reaches the cluster of a demo.
package serving

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// ProgramName is the gateway's program. It is separate, so that mounts do not carry its libraries.
const ProgramName = "capstan-s3"

// Options are the flags of a gateway.
type Options struct {
	Conf            string
	Settings        conf.Overrides
	Listen          string
	TLSCert, TLSKey string
	Region          string
}

// Flags adds them to a set.
func (o *Options) Flags(flags *pflag.FlagSet) {
	flags.StringVar(&o.Conf, "conf", "", "config `file` (default $CAPSTAN_CONF, "+conf.SystemFile+")")
	flags.StringVar(&o.Listen, "listen", "127.0.0.1:9000", "`address` to serve on")
	flags.StringVar(&o.TLSCert, "tls-cert", "", "certificate chain for HTTPS, a PEM `file`")
	flags.StringVar(&o.TLSKey, "tls-key", "", "its private key, a PEM `file`")
	flags.StringVar(&o.Region, "region", "us-east-1", "`name` of the region that clients sign for")
	o.Settings.Flags(flags, "log_level", "metrics_listen")
}

// Check refuses flags that do not go together.
func (o *Options) Check() error {
	switch {
	case (o.TLSCert == "") != (o.TLSKey == ""):
		return errors.New("--tls-cert and --tls-key need each other")
	case o.Region == "":
		return errors.New("--region must not be empty")
	}
	return nil
}

// Program finds the gateway beside this program, or else on the PATH.
func Program() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	for _, name := range []string{filepath.Join(filepath.Dir(self), ProgramName), ProgramName} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is neither in %s nor on the PATH: the packages and the image have it, and `make build-s3` builds it",
		ProgramName, filepath.Dir(self))
}
