#!/usr/bin/env bash
# Usage: root.sh BINARY_DIR ROOT. Assembles an image's root file system with the server, quorate, and the links to both.
# `cargo xtask release` turns it into an image. Tests call it with debug binaries.
set -euo pipefail
umask 022
programs=$1 root=$2
mkdir -p "$root"/{etc/ssl/certs,tmp,usr/local/bin,usr/share/doc/quorate,var/lib}
cp "$(dirname "$0")/../../LICENSE" "$root/usr/share/doc/quorate/"
chmod 1777 "$root/tmp"
for program in quorate-server quorate; do
    libraries=$(ldd "$programs/$program" 2> /dev/null | grep -o '/[^ ]*' || true)
    if [ -z "$libraries" ]; then
        install "$programs/$program" "$root/usr/local/bin/"
    else
        # A debug binary needs this host's libraries, at the same paths.
        strip -o "$root/usr/local/bin/$program" "$programs/$program"
        for library in $libraries; do install -D "$library" "$root$library"; done
    fi
done
ln -s quorate-server "$root/usr/local/bin/etcd"
for name in etcdctl etcdutl quorate-backup-agent kubectl-quorate; do
    ln -s quorate "$root/usr/local/bin/$name"
done
cp /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
echo 'hosts: files dns' > "$root/etc/nsswitch.conf"
echo 'quorate:x:65532:65532::/var/lib/etcd:/sbin/nologin' > "$root/etc/passwd"
echo 'quorate:x:65532:' > "$root/etc/group"
