package mount

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/session"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/monc"
)

// CacheSecretEnv names a secret for the disk cache, in place of one from the mount's key. The CSI driver
// sets it, because a node gets a new key whenever a volume is attached.
const CacheSecretEnv = "CAPSTAN_CACHE_SECRET"

const minCacheSize = 32 << 20

// Cache holds the options cache_dir and cache_size.
type Cache struct {
	Dir  string `json:"dir"` // empty: there is no disk cache
	Size int64  `json:"size"`
}

// Set takes one of the two.
func (c *Cache) Set(key, value string) error {
	if key == "cache_size" {
		size, err := units.Bytes(value)
		if err != nil || size < minCacheSize || size > math.MaxInt64 {
			return fmt.Errorf("cache_size is %q: want a size of at least 32MiB, such as 500GiB", value)
		}
		c.Size = int64(size)
		return nil
	}
	if c.Dir = filepath.Clean(strings.Trim(value, `"`)); !filepath.IsAbs(c.Dir) || strings.Contains(c.Dir, `"`) {
		return fmt.Errorf("cache_dir is %q: want an absolute path, in double quotes if it has commas", value)
	}
	return nil
}

// Check follows Set.
func (c Cache) Check() error {
	if c.Dir == "" && c.Size != 0 {
		return errors.New("cache_size needs cache_dir")
	}
	return nil
}

// Options returns c as words for -o.
func (c Cache) Options() (words []string) {
	if c.Dir != "" {
		words = append(words, `cache_dir="`+c.Dir+`"`)
	}
	if c.Size != 0 {
		words = append(words, fmt.Sprint("cache_size=", c.Size))
	}
	return words
}

func (c Cache) checkOutside(mountpoint string) error {
	if rel, err := filepath.Rel(mountpoint, c.Dir); c.Dir != "" && err == nil && filepath.IsLocal(rel) {
		return fmt.Errorf("cache_dir %s lies in the mount %s: choose a directory on a local disk", c.Dir, mountpoint)
	}
	return nil
}

// clientConfig is that of the mount's client.
func (s *Spec) clientConfig(e *connect.Env, mons *monc.Client) client.Config {
	cfg := session.Config(e, mons, sessionHost()+":"+s.Mountpoint)
	cfg.Volume = os.Getenv(VolumeEnv)
	secret := []byte(os.Getenv(CacheSecretEnv))
	if len(secret) == 0 {
		secret = auth.DerivedSecret(e.Net, "disk cache")
	}
	cluster := mons.OSDMap().Cluster
	cfg.CacheDir, cfg.CacheSize, cfg.CacheSecret = s.Cache.Dir, s.Cache.Size, append(cluster[:], secret...)
	if s.Cache.Dir == "" && slices.Contains(fuse.SplitOptions(s.Options), "batch") {
		cfg.SampleCache = cfg.ReadAheadMax / 4 // the collector lets the heap grow fourfold
	}
	return cfg
}
