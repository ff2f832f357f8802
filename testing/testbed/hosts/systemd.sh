#!/usr/bin/env bash
# Usage: systemd.sh ADDRESS INITIAL_CLUSTER. Runs on a test host. Installs the server as Debian's etcd package does, with the
# certificates in /etc/etcd/pki, but does not start it.
set -euo pipefail
address=$1 initial_cluster=$2
pki=/etc/etcd/pki

bash /opt/lab/server.sh /usr/bin
cp /opt/debian-etcd/lib/systemd/system/etcd.service /lib/systemd/system/
useradd --system --user-group --home-dir /var/lib/etcd --shell /usr/sbin/nologin etcd
install --directory --owner etcd --group etcd --mode 700 /var/lib/etcd
chown etcd: $pki/server.key
cat /opt/debian-etcd/etc/default/etcd - > /etc/default/etcd << END
ETCD_LISTEN_CLIENT_URLS="https://127.0.0.1:2379,https://$address:2379"
ETCD_ADVERTISE_CLIENT_URLS="https://$address:2379"
ETCD_LISTEN_PEER_URLS="https://$address:2380"
ETCD_INITIAL_ADVERTISE_PEER_URLS="https://$address:2380"
ETCD_INITIAL_CLUSTER="$initial_cluster"
ETCD_INITIAL_CLUSTER_STATE="new"
ETCD_CERT_FILE="$pki/server.crt"
ETCD_KEY_FILE="$pki/server.key"
ETCD_TRUSTED_CA_FILE="$pki/ca.crt"
ETCD_CLIENT_CERT_AUTH="true"
ETCD_PEER_CERT_FILE="$pki/server.crt"
ETCD_PEER_KEY_FILE="$pki/server.key"
ETCD_PEER_TRUSTED_CA_FILE="$pki/ca.crt"
ETCD_PEER_CLIENT_CERT_AUTH="true"
END
systemctl --quiet enable etcd
