#!/usr/bin/env bash
# Usage: root.sh ROOT KUBERNETES_DIR. Creates the Debian system that every test host boots from. `cargo xtask hosts` runs this in
# private mount and PID namespaces.
set -euo pipefail
root=$1 kubernetes=$2
here=$(dirname "$0")
inside() { DEBIAN_FRONTEND=noninteractive chroot "$root" "$@"; }

debootstrap --variant=minbase bookworm "$root"
printf '#!/bin/sh\nexit 101\n' > "$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"
mount -t proc proc "$root/proc"
inside apt-get install -qy --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
    systemd systemd-sysv dbus openssh-server sudo iproute2 procps curl openssl ca-certificates containerd runc podman \
    docker.io busybox-static containernetworking-plugins iptables
# Only hosts of the systemd layout may look as if etcd were installed, so the package is unpacked out of the way.
inside sh -c 'cd /tmp && apt-get download etcd-server && dpkg-deb -x etcd-server_*.deb /opt/debian-etcd && rm etcd-server_*.deb'
rm -r "$root/opt/debian-etcd/usr/bin"
inside apt-get clean

inside useradd --create-home --shell /bin/bash admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' > "$root/etc/sudoers.d/admin"
# Start only what a test needs. The layouts enable their own services.
find "$root/etc/systemd/system" -path '*.wants/*' ! -name ssh.service -delete
inside systemctl mask getty.target timers.target systemd-logind.service systemd-sysctl.service systemd-random-seed.service \
    systemd-binfmt.service systemd-modules-load.service systemd-pstore.service proc-sys-fs-binfmt_misc.automount \
    sys-kernel-config.mount sys-kernel-debug.mount sys-kernel-tracing.mount sys-fs-fuse-connections.mount dev-hugepages.mount
printf '[Journal]\nReadKMsg=no\nAudit=\n' > "$root/etc/systemd/journald.conf"
# The real host may be a container that is not allowed to raise these limits.
cat > "$root/etc/containers/containers.conf" << END
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
apparmor_profile = "unconfined"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
END
rm -f "$root"/etc/ssh/ssh_host_* "$root/var/lib/dbus/machine-id"
: > "$root/etc/machine-id"
: > "$root/etc/resolv.conf"
umount "$root/proc"
bash "$here/libc.sh" "$root"

mkdir "$root"/opt/{kubernetes,images}
cp "$kubernetes"/{kubeadm,kubectl,kubelet} "$root/opt/kubernetes/"
version=$("$kubernetes/kubeadm" version --output short)
for name in kube-apiserver kube-controller-manager kube-scheduler; do
    bash "$here/image.sh" "$name:$version" "$root/opt/images/$name.tar" "$kubernetes/$name"
done
bash "$here/image.sh" pause:latest "$root/opt/images/pause.tar" /bin/sleep infinity
