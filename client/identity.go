package client

import "fmt"

// identityXattr returns the virtual xattrs that every inode has and no rank is asked for; else nil.
func (c *Client) identityXattr(name string) []byte {
	switch net, connected := c.cfg.Cluster.(*netCluster); {
	case name == "ceph.client_id":
		return fmt.Appendf(nil, "client%d", c.inst.Num)
	case name == "ceph.cluster_fsid" && connected:
		return []byte(net.cfg.Cluster.String())
	}
	return nil
}
