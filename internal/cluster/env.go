package cluster

import (
	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/auth"
	"github.com/capstan-fs/capstan/internal/conf"
	"github.com/capstan-fs/capstan/internal/netaddr"
	"github.com/capstan-fs/capstan/msgr"
)

// NewEnv is the environment of a mount or a tool. It uses TLS if c has a key.
func NewEnv(c *conf.Config, log zerolog.Logger) (*Env, error) {
	network, err := auth.ToolNetwork(msgr.TCP(), c, log)
	if err != nil {
		return nil, err
	}
	return &Env{Net: network, Conf: c, Log: log}, nil
}

// DaemonEnv is the environment of a daemon. It uses TLS if c has a key.
func DaemonEnv(c *conf.Config, log zerolog.Logger) (*Env, error) {
	network, err := auth.DaemonNetwork(netaddr.Network{Network: msgr.TCP(), Monitors: c.MonAddrs, Host: c.Advertise}, c, log)
	if err != nil {
		return nil, err
	}
	return &Env{Net: network, Conf: c, Log: log}, nil
}
