#!/usr/bin/env bash
# Usage: cfssl-unit.sh ADDRESS INITIAL_CLUSTER. Runs on a test host. Writes a unit that takes the
# member's name and address from /etc/etcd.env, but does not start it.
set -euo pipefail
address=$1 initial_cluster=$2
pki=/etc/kubernetes/pki/etcd

bash /opt/lab/server.sh /usr/local/bin
# cfssl writes keys in the SEC 1 format.
for key in "$pki"/*-key.pem; do openssl ec -in "$key" -out "$key"; done
printf 'PEER_NAME=%s\nPRIVATE_IP=%s\n' "$(hostname)" "$address" > /etc/etcd.env
cat > /etc/systemd/system/etcd.service << END
[Unit]
Description=etcd

[Service]
EnvironmentFile=/etc/etcd.env
Type=notify
Restart=always
RestartSec=5s
TimeoutStartSec=0
ExecStart=/usr/local/bin/etcd --name \${PEER_NAME} \\
    --data-dir /var/lib/etcd \\
    --listen-client-urls https://\${PRIVATE_IP}:2379 \\
    --advertise-client-urls https://\${PRIVATE_IP}:2379 \\
    --listen-peer-urls https://\${PRIVATE_IP}:2380 \\
    --initial-advertise-peer-urls https://\${PRIVATE_IP}:2380 \\
    --cert-file=$pki/server.pem \\
    --key-file=$pki/server-key.pem \\
    --client-cert-auth \\
    --trusted-ca-file=$pki/ca.pem \\
    --peer-cert-file=$pki/peer.pem \\
    --peer-key-file=$pki/peer-key.pem \\
    --peer-client-cert-auth \\
    --peer-trusted-ca-file=$pki/ca.pem \\
    --initial-cluster $initial_cluster \\
    --initial-cluster-token etcd-cluster \\
    --initial-cluster-state new

[Install]
WantedBy=multi-user.target
END
systemctl --quiet enable etcd
