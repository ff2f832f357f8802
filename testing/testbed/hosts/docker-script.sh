#!/usr/bin/env bash
# Usage: docker-script.sh ADDRESS INITIAL_CLUSTER ETCD_VERSION. Runs on a test host. Starts Docker,
# and in it the container `etcd`, whose command is a shell script from the host.
set -euo pipefail
address=$1 initial_cluster=$2 image=etcd:$3

# The kernel is shared with the real host, so Docker must not load modules or change sysctls.
mkdir -p /etc/docker
cat > /etc/docker/daemon.json << END
{"bridge": "none", "iptables": false, "ip-forward": false, "storage-driver": "overlay2"}
END
systemctl --quiet enable --now docker

# The lab's image has no shell.
root=$(mktemp -d)
chmod 755 "$root"
tar --extract --to-stdout --file /opt/images/etcd.tar layer.tar | tar --extract --directory "$root"
install -D /bin/busybox "$root/bin/sh"
tar --create --directory "$root" . |
    docker import --change 'WORKDIR /data' --change 'ENV PATH=/usr/local/bin:/bin' - "$image"
rm -r "$root"

mkdir /srv/etcd
cat > /srv/etcd/start.sh << END
#!/bin/sh
TOKEN=etcd-cluster
CLUSTER_STATE=new
CLUSTER=$initial_cluster
THIS_NAME=$(hostname)
THIS_IP=$address
END
cat >> /srv/etcd/start.sh << 'END'

etcd --data-dir etcd --name ${THIS_NAME} \
    --initial-advertise-peer-urls http://${THIS_IP}:2380 --listen-peer-urls http://${THIS_IP}:2380 \
    --advertise-client-urls http://${THIS_IP}:2379 --listen-client-urls http://${THIS_IP}:2379 \
    --initial-cluster ${CLUSTER} \
    --initial-cluster-state ${CLUSTER_STATE} --initial-cluster-token ${TOKEN}
END
chmod +x /srv/etcd/start.sh
docker run --detach --name etcd --restart unless-stopped --network host \
    --volume etcd-data:/data --volume /srv/etcd/start.sh:/start.sh "$image" /start.sh
