#!/usr/bin/env bash
# Usage: plain-unit.sh ADDRESS INITIAL_CLUSTER [FLAG]. Runs on a test host. Writes a unit for a
# member without TLS, but does not start it. If INITIAL_CLUSTER is empty, the unit has no
# --initial-* flags.
set -euo pipefail
address=$1 initial_cluster=$2 flag=${3:+ $3}
unit=/lib/systemd/system/etcd.service

if [ ! -e $unit ]; then bash /opt/lab/server.sh /usr/local/bin; fi
mkdir -p /opt/etcd
cat > $unit << END
[Unit]
Description=etcd server
After=network.target

[Service]
User=root
Type=notify
WorkingDirectory=/opt/etcd
ExecStart=/usr/local/bin/etcd --name $(hostname)$flag \\
    --data-dir /opt/etcd \\
    --initial-advertise-peer-urls http://$address:2380 \\
    --initial-cluster-token etcd-cluster \\
    --initial-cluster $initial_cluster \\
    --initial-cluster-state new \\
    --listen-peer-urls http://$address:2380 \\
    --listen-client-urls http://$address:2379,http://127.0.0.1:2379 \\
    --advertise-client-urls http://$address:2379
Restart=on-failure

[Install]
WantedBy=multi-user.target
END
if [ -z "$initial_cluster" ]; then sed -i /--initial-/d $unit; fi
systemctl --quiet enable etcd
