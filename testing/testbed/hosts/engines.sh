#!/usr/bin/env bash
# Usage: engines.sh. Runs on a test host. Starts Docker with bridge networks, and loads the server's
# image into Docker and Podman, until the next reboot.
set -euo pipefail

# These sysctls belong to the host's network namespace. All others stay read-only.
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,rw /proc/sys/net
update-alternatives --quiet --set iptables /usr/sbin/iptables-legacy
mkdir -p /etc/docker
echo '{"storage-driver": "overlay2"}' > /etc/docker/daemon.json
systemctl --quiet enable --now docker
for engine in docker podman; do
    $engine load --quiet --input /opt/images/etcd.tar
done
