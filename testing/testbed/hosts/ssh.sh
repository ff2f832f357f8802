#!/usr/bin/env bash
# Usage: ssh.sh ROOT. Writes the keys that let root on any test host log in to every host, as root or as admin.
set -euo pipefail
root=$1

mkdir -p "$root/etc/ssh/sshd_config.d" "$root/root/.ssh"
chmod 700 "$root/root" "$root/root/.ssh"
ssh-keygen -q -t ed25519 -N '' -f "$root/etc/ssh/ssh_host_ed25519_key"
ssh-keygen -q -t ed25519 -N '' -f "$root/root/.ssh/id_ed25519"
echo "* $(cat "$root/etc/ssh/ssh_host_ed25519_key.pub")" > "$root/root/.ssh/known_hosts"
install --mode 644 "$root/root/.ssh/id_ed25519.pub" "$root/etc/ssh/authorized_keys"
# The default key exchange costs much more CPU time.
printf 'AuthorizedKeysFile /etc/ssh/authorized_keys\nKexAlgorithms curve25519-sha256\n' > "$root/etc/ssh/sshd_config.d/lab.conf"
