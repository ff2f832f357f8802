#!/usr/bin/env bash
# Usage: k3s-client.sh ENDPOINTS. Runs on a test host. Starts a k3s unit with an external datastore,
# in the form that k3s's installer gives it. The program is not k3s, and only sleeps.
set -euo pipefail
endpoints=$1 tab=$'\t'

# Like k3s, it hides its arguments from the process list.
cat > /usr/local/bin/k3s << 'END'
#!/bin/bash
systemd-notify --ready
exec -a "$0 $1" sleep infinity
END
chmod +x /usr/local/bin/k3s
install --mode 600 /dev/null /etc/systemd/system/k3s.service.env
cat > /etc/systemd/system/k3s.service << END
[Unit]
Description=Lightweight Kubernetes
Wants=network-online.target
After=network-online.target

[Install]
WantedBy=multi-user.target

[Service]
Type=notify
EnvironmentFile=-/etc/default/%N
EnvironmentFile=-/etc/sysconfig/%N
EnvironmentFile=-/etc/systemd/system/k3s.service.env
KillMode=process
Delegate=yes
TimeoutStartSec=0
Restart=always
RestartSec=5s
ExecStartPre=-/sbin/modprobe br_netfilter
ExecStartPre=-/sbin/modprobe overlay
ExecStart=/usr/local/bin/k3s \\
    server \\
$tab'--datastore-endpoint' \\
$tab'$endpoints' \\
$tab'--disable=traefik' \\

END
systemctl --quiet enable --now k3s
