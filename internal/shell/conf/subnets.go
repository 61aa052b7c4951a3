package conf

import (
	"fmt"
	"net/netip"
)

// ReplicationSubnets is replication_network, whose entries Set has checked.
func (c *Config) ReplicationSubnets() (subnets []netip.Prefix) {
	for _, text := range c.ReplicationNetwork {
		subnets = append(subnets, netip.MustParsePrefix(text).Masked())
	}
	return subnets
}

func checkSubnets(values []string) error {
	for _, text := range values {
		if _, err := netip.ParsePrefix(text); err != nil {
			return fmt.Errorf("%q is not a subnet such as 10.1.0.0/24", text)
		}
	}
	return nil
}
