#!/usr/bin/env bash
# Tests the packages of one format in a throwaway Debian, twice: in a chroot without /proc or systemd, as in an image build, and
# booted in a container without a network, where packaging/lifecycle.sh exercises them.
# Usage: try.sh deb|rpm ROOT PREVIOUS FILE... ROOT comes from debootstrap and is not modified. PREVIOUS is the program `quorate` of
# release 0.4.0. `cargo xtask release --try` runs this in a private mount namespace.
set -euo pipefail
format=$1 root=$2 previous=$3
shift 3
here=$(cd "$(dirname "$0")" && pwd)
released=$here/../testing/released/260792c

stage=$(mktemp -d "${TMPDIR:-/var/tmp}/quorate-packages-XXXXXX")
trap 'umount -l "$stage"/*/root 2> /dev/null || true; rm -rf "$stage"' EXIT
copy() { # NAME FILE...: a copy of ROOT under this name, with the packages in /packages
    local inside=$stage/$1/root
    mkdir -p "$stage/$1"/{upper,work,root}
    mount -t overlay overlay -o "lowerdir=$root,upperdir=$stage/$1/upper,workdir=$stage/$1/work" "$inside"
    mkdir "$inside/packages"
    cp "${@:2}" "$inside/packages/"
}

copy image "$@"
if [ "$format" = deb ]; then install='dpkg -i /packages/*.deb'; else install='rpm --initdb && rpm -U --nodeps /packages/*.rpm'; fi
chroot "$stage/image/root" sh -c "$install" > "$stage/log" 2>&1 || { cat "$stage/log" >&2; exit 1; }
found=$(chroot "$stage/image/root" stat -c '%a %U:%G' /var/lib/quorate)
[ "$found" = '700 quorate:quorate' ] || { echo "package: $format: FAILED: /var/lib/quorate is $found" >&2; exit 1; }
umount "$stage/image/root"
rm -rf "$stage/image"
echo "package: $format: installs in a chroot"

copy booted "$@"
inside=$stage/booted/root
cp "$here/lifecycle.sh" "$inside/trial"
cp "$here/systemd-releases.txt" "$inside/"
cp "$previous" "$inside/quorate-0.4.0"
cp "$here/../testing/released/00a373a2/agent-setup.tar.gz" "$inside/agent-setup-0.2.0.tar.gz"
cp "$here/../testing/released/8f28fa7b/agent-setup.tar.gz" "$inside/agent-setup-0.3.0.tar.gz"
cp "$here/../testing/released/114fa879/agent-setup.tar.gz" "$inside/agent-setup-0.4.0.tar.gz"
if [ "$format" = deb ]; then
    # Recreate the first release's package from its maintainer scripts and data, with the current binary.
    dpkg-deb -R "$inside"/packages/quorate-server_*.deb "$stage/old"
    cp "$released"/package/* "$stage/old/DEBIAN/"
    install -D -m 0644 /dev/stdin "$stage/old/usr/lib/sysusers.d/quorate-server.conf" <<< 'u quorate - "Quorate server" /var/lib/quorate'
    install -D -m 0644 /dev/stdin "$stage/old/usr/lib/tmpfiles.d/quorate-server.conf" <<< 'd /var/lib/quorate 0700 quorate quorate -'
    sed -i 's/^Version:.*/Version: 0.1.0-1/' "$stage/old/DEBIAN/control"
    mkdir "$inside/released"
    dpkg-deb -Znone --build "$stage/old" "$inside/released/quorate-server.deb" > /dev/null
    tar -xzf "$released/one-redb-killed.tar.gz" -C "$inside/released"
    sed -n 's/^ "hash_kv": \([0-9]*\),$/\1/p' "$released/one-redb-killed.json" > "$inside/released/hash"
fi
cat > "$inside/etc/systemd/system/trial.service" << UNIT
[Unit]
After=multi-user.target
SuccessAction=poweroff
FailureAction=poweroff
[Service]
Type=oneshot
TimeoutStartSec=900
ExecStart=/bin/bash /trial $format
StandardOutput=file:/trial.log
StandardError=file:/trial.log
[Install]
WantedBy=default.target
UNIT
chroot "$inside" systemctl --quiet enable trial.service

boot=(systemd-nspawn --quiet --register=no --private-network --boot --directory "$inside")
if [ ! -d /run/systemd/system ]; then
    # Without systemd on the host, create a cgroup for the container. In a shared one, two runs would stop each other's services.
    groups=/sys/fs/cgroup
    [ ! -d "$groups/systemd" ] || groups=$groups/systemd
    mkdir "$groups/quorate-$$"
    # shellcheck disable=SC2016
    boot=(sh -c 'echo $$ > "$0/cgroup.procs" && exec "$@"' "$groups/quorate-$$" "${boot[@]}" --keep-unit)
fi
timeout 1000 "${boot[@]}" < /dev/null > "$stage/boot.log" 2>&1 || true
find /sys/fs/cgroup -depth -type d -path "*/quorate-$$*" -exec rmdir {} + 2> /dev/null || true
if grep -q "^package: $format: passed" "$inside/trial.log"; then
    grep '^package: ' "$inside/trial.log"
else
    tail -n 30 "$stage/boot.log" "$inside/trial.log" >&2
    exit 1
fi
