#!/usr/bin/env bash
# Usage: tuned-unit.sh ADDRESS INITIAL_CLUSTER. Runs on a test host. Writes a unit with limits for
# Kubernetes and one certificate for clients and peers, but does not start it.
set -euo pipefail
address=$1 initial_cluster=$2
pki=/etc/kubernetes/ssl

bash /opt/lab/server.sh /usr/local/bin
cat > /etc/systemd/system/etcd.service << END
[Unit]
Description=etcd server
After=network.target

[Service]
Type=notify
ExecStart=/usr/local/bin/etcd \\
  --name=$(hostname) \\
  --cert-file=$pki/etcd.pem \\
  --key-file=$pki/etcd-key.pem \\
  --peer-cert-file=$pki/etcd.pem \\
  --peer-key-file=$pki/etcd-key.pem \\
  --trusted-ca-file=$pki/ca.pem \\
  --peer-trusted-ca-file=$pki/ca.pem \\
  --initial-advertise-peer-urls=https://$address:2380 \\
  --listen-peer-urls=https://$address:2380 \\
  --listen-client-urls=https://$address:2379,http://127.0.0.1:2379 \\
  --advertise-client-urls=https://$address:2379 \\
  --initial-cluster-token=etcd-cluster \\
  --initial-cluster=$initial_cluster \\
  --initial-cluster-state=new \\
  --data-dir=/var/lib/etcd \\
  --wal-dir= \\
  --auto-compaction-mode=periodic \\
  --auto-compaction-retention=1 \\
  --max-request-bytes=10485760 \\
  --quota-backend-bytes=8589934592
Restart=always
RestartSec=15

[Install]
WantedBy=multi-user.target
END
systemctl --quiet enable etcd
