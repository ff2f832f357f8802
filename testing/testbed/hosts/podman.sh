#!/usr/bin/env bash
# Usage: podman.sh ADDRESS INITIAL_CLUSTER ETCD_VERSION. Runs on a test host. Creates the container `etcd`, with the certificates in
# /etc/etcd/pki, but does not start it. The paths in the container differ from those on the host.
set -euo pipefail
address=$1 initial_cluster=$2 etcd_version=$3

podman load --quiet --input /opt/images/etcd.tar
install --directory --mode 700 /var/lib/etcd
podman create --name etcd --restart always --network host --volume /var/lib/etcd:/etcd-data --volume /etc/etcd/pki:/pki:ro \
    "localhost/etcd:$etcd_version" etcd --name "$(hostname)" --data-dir /etcd-data \
    --listen-client-urls "https://127.0.0.1:2379,https://$address:2379" --advertise-client-urls "https://$address:2379" \
    --listen-peer-urls "https://$address:2380" --initial-advertise-peer-urls "https://$address:2380" \
    --initial-cluster "$initial_cluster" --initial-cluster-state new \
    --cert-file /pki/server.crt --key-file /pki/server.key --trusted-ca-file /pki/ca.crt --client-cert-auth \
    --peer-cert-file /pki/server.crt --peer-key-file /pki/server.key --peer-trusted-ca-file /pki/ca.crt --peer-client-cert-auth
systemctl --quiet enable podman-restart
