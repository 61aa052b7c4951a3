#!/usr/bin/env bash
# Installs the Debian packages of the named peers without starting their services.
#
#   bench/peers/install.sh ceph moosefs        (root)
set -euo pipefail
packages=(fuse3 iproute2)
for peer; do
	case $peer in
	ceph) packages+=(attr ceph-common ceph-mon ceph-mgr ceph-osd ceph-mds ceph-fuse) ;;
	moosefs) packages+=(moosefs-master moosefs-chunkserver moosefs-client) ;;
	*) echo "unknown peer $peer: choose ceph or moosefs" >&2; exit 1 ;;
	esac
done

# Package scripts ask this program before they start a service; status 101 forbids it.
policy=/usr/sbin/policy-rc.d
if [ ! -e $policy ]; then
	trap 'rm -f $policy' EXIT
	printf '#!/bin/sh\nexit 101\n' >$policy
	chmod +x $policy
fi
status=0
$policy ceph start || status=$?
if [ $status != 101 ]; then
	echo "$policy lets services start; install these yourself: ${packages[*]}" >&2
	exit 1
fi
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -qy --no-install-recommends "${packages[@]}"
