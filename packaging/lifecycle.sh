#!/usr/bin/env bash
# Tests the package lifecycle under systemd: install, start, upgrade, remove and purge.
# Usage: lifecycle.sh deb|rpm, with the packages in /packages. packaging/try.sh runs this inside a throwaway Debian.
set -euo pipefail
format=$1
links='quorate-backup-agent kubectl-quorate'
# Releases up to 0.4.0 also had these names. An upgrade removes them.
removed='quoratectl quorate-tui'
say() { echo "package: $format: $*"; }
fail() {
    say "FAILED: $*"
    systemctl status --no-pager 'quorate-*' || true
    exit 1
}
has() { # path, mode, owner
    local found
    found=$(stat -c '%a %U:%G' "$1") || fail "$1 is missing"
    [ "$found" = "$2 $3" ] || fail "$1 is $found, not $2 $3"
}
has_links() {
    local name
    for name in $links etcdctl etcdutl; do
        [ "$(readlink "/usr/bin/$name")" = quorate ] || fail "/usr/bin/$name is not a link to quorate"
    done
    for name in $removed; do
        [ ! -e "/usr/bin/$name" ] || fail "/usr/bin/$name is left over"
    done
}
install_all() { if [ "$format" = deb ]; then dpkg -i /packages/*.deb; else rpm -U --force --nodeps /packages/*.rpm; fi; }
active() { systemctl is-active --quiet "$1" || fail "$1 is not running"; }
value() { [ "$(quorate ctl get "$1" --print-value-only)" = "$2" ] || fail "$1 is not $2"; }
process() { systemctl show --property MainPID --value "$1"; }
backs_up() { # directory
    touch /tmp/now
    for _ in $(seq 900); do
        [ -z "$(find "$1" -name '*.manifest.json' -newer /tmp/now 2> /dev/null)" ] || return 0
        sleep 0.1
    done
    journalctl --no-pager -u quorate-backup-agent
    fail "there is no new backup in $1"
}
# Makes a package in /old from the files in /old/NAME. It needs no maintainer scripts, because those of earlier releases only reload
# systemd when a newer package replaces them.
make_old_package() { # name, version, any config file
    local name=$1 version=$2 config=${3:-} root=/old/$1
    if [ "$format" = deb ]; then
        mkdir "$root/DEBIAN"
        dpkg-deb -f /packages/"$name"_*.deb | sed -E "s/^Version:.*/Version: $version-0/; s/\(= [^)]*\)/(= $version-0)/" > "$root/DEBIAN/control"
        [ -z "$config" ] || echo "$config" > "$root/DEBIAN/conffiles"
        dpkg-deb -Znone --build "$root" "/old/$name.deb"
    else
        printf '%s\n' "Name: $name" "Version: $version" 'Release: 0' 'Summary: old' 'License: Apache-2.0' 'AutoReqProv: no' \
            %description %files > /old/spec
        find "$root" ! -type d -printf '/%P\n' | sed "s|^$config\$|%config(noreplace) &|" >> /old/spec
        rpmbuild -bb --buildroot "$root" --define '_rpmdir /old' --define "_rpmfilename $name.rpm" --define '_binary_payload w.ufdio' \
            --define '_build_id_links none' /old/spec
    fi
}
# Replaces the tools and the agent's service with packages like those of this release. Before 0.4.0, each name was a file, and a copy
# of today's program stands in for the agent. 0.2.0's package also owned the settings.
install_old_packages() { # version
    local agent=quorate-backup-agent name owned=
    local unit=/usr/lib/systemd/system/$agent.service settings=/etc/default/$agent
    local bin=/old/quorate-tools/usr/bin
    rm -rf /old
    if [[ $1 = 0.[23].0 ]]; then
        for name in $links $removed; do install -D /bin/true "$bin/$name"; done
        install /usr/bin/quorate "$bin/$agent"
    else
        install -D "/quorate-$1" "$bin/quorate"
        for name in $links $removed; do ln -s quorate "$bin/$name"; done
    fi
    install -D -m 0644 "$unit" "/old/$agent$unit"
    if [ "$1" = 0.2.0 ]; then
        owned=$settings
        install -D -m 0640 /dev/null "/old/$agent$settings"
    fi
    make_old_package quorate-tools "$1"
    make_old_package "$agent" "$1" "$owned"
    if [ "$format" = deb ]; then
        dpkg -P quorate-as-etcd "$agent" quorate-tools
        dpkg -i /old/*.deb
    else
        rpm -e quorate-as-etcd "$agent" quorate-tools
        rm "$settings"
        rpm -i /old/*.rpm
    fi
    [ ! -e /usr/share/man/man1/quorate.1.gz ] || fail "the old packages did not replace the new ones"
}
upgrade_tools() {
    local packages=(/packages/quorate-{tools,backup-agent,as-etcd}*) before
    before=$(process quorate-backup-agent)
    if [ "$format" = deb ]; then dpkg -i "${packages[@]}"; else rpm -U --nodeps "${packages[@]}"; fi < /dev/null || fail "the upgrade stopped"
    has_links
    [ "$(process quorate-backup-agent)" != "$before" ] || fail "the old process is still running"
    [ "$(readlink "/proc/$(process quorate-backup-agent)/exe")" = /usr/bin/quorate ] || fail "the service does not run the new program"
    systemctl is-enabled --quiet quorate-backup-agent || fail "the upgrade disabled the service"
}
forget_setup() {
    rm -rf /etc/systemd/system/quorate-backup-agent{.service.d,-renewal.path,-renewal.service} /etc/default/quorate-backup-agent.member.json
}
upgrades_unattended() { # from this version
    local written=/agent-setup-$1.tar.gz
    say "checking that an unattended upgrade after $1's setup keeps the backups running"
    install_old_packages "$1"
    # That release wrote these files for `setup --yes --store file:///srv/backups --schedule '* * * * * *'`.
    tar -xzf "$written" -C /
    getent passwd quorate-backup > /dev/null || useradd --system --user-group quorate-backup
    install -d -o quorate-backup /srv/backups
    systemctl daemon-reload
    systemctl enable --now quorate-backup-agent
    upgrade_tools
    tar --compare -zf "$written" -C / || fail "the upgrade changed what setup wrote"
    backs_up /srv/backups
    forget_setup
}
# The store's policy starts from what the agent of 0.4.0 has left there.
upgrade_keeps_policy() {
    local store=/srv/encrypted count unencrypted
    local public_key=age1vhjvj93qnxvn57fk966jdcdpux32f7y93jd6elk85g8jxdzmy36q9udaq2
    say "checking that an unattended upgrade from 0.4.0 keeps the retention and the encryption"
    install_old_packages 0.4.0
    quorate --version | grep -F 0.4.0 > /dev/null || fail "the old package has another program"
    quorate backup setup --yes --store "file://$store" --schedule '* * * * * *' --keep-last 10 --encrypt-to "$public_key" || fail "setup failed"
    for _ in 1 2 3; do backs_up "$store"; done
    upgrade_tools
    touch /tmp/upgraded
    for _ in $(seq 20); do backs_up "$store"; done
    systemctl stop quorate-backup-agent
    # The default rules keep a few more, and the last backup may have had no time to prune.
    count=$(find "$store" -name '*.manifest.json' | wc -l)
    ((count >= 10 && count <= 15)) || fail "--keep-last 10 has left $count backups"
    unencrypted=$(find "$store" -name '*.manifest.json' -newer /tmp/upgraded ! -exec grep -q "$public_key" {} \; -print)
    [ -z "$unencrypted" ] || fail "not encrypted to the key: $unencrypted"
    install -m 0600 /dev/stdin /root/key.txt <<< AGE-SECRET-KEY-17KZ6X4JPZPAVPYX6SD2A89JA0C99RZGUUUETJKRJ33CW3U4094VS3C9UXQ
    quorate backup verify latest --identity-file /root/key.txt || fail "the key does not open the newest backup"
    forget_setup
}

if [ "$format" = deb ]; then
    say "upgrading a running server from the first release"
    dpkg -i /released/quorate-server.deb
    cp -r /released/one-redb-killed/m1 /var/lib/quorate/data
    chown -R quorate: /var/lib/quorate/data
    systemctl start quorate-server
    before=$(process quorate-server)
    install_all
    active quorate-server
    [ "$(process quorate-server)" != "$before" ] || fail "the old process is still running"
    quorate ctl endpoint hashkv --write-out json | grep "\"hash\":$(cat /released/hash)\b" > /dev/null || fail "the data hash changed"
    dpkg -P quorate-as-etcd quorate-backup-agent quorate-server
    systemctl is-active --quiet quorate-server && fail "the server is running after removal"
    mv /var/lib/quorate/data /var/lib/quorate/released
else
    rpm --initdb
fi

install_all
say "checking files, modes, owners and the account, and that nothing was started"
kubectl-quorate version > /dev/null || fail "the kubectl plugin cannot run ctl"
has /usr/bin/quorate 755 root:root
has /usr/bin/quorate-server 755 root:root
has_links
for program in quorate quorate-server; do
    "$program" --version | grep -E '[0-9]+\.[0-9]+\.[0-9]+ \(.+\)$' > /dev/null || fail "$program does not name its release and commit"
    bash -n "/usr/share/bash-completion/completions/$program"
    page=$(ls "/usr/share/man/man1/$program.1.gz" "/usr/share/man/man8/$program.8.gz" 2> /dev/null) || true
    [ -n "$page" ] || fail "$program has no man page"
    gunzip -c "$page" | grep '^\.SH SYNOPSIS' > /dev/null || fail "$page is not a man page"
    has "/usr/share/fish/vendor_completions.d/$program.fish" 644 root:root
    zsh=/usr/share/zsh/vendor-completions
    [ "$format" = deb ] || zsh=/usr/share/zsh/site-functions
    grep -q "^#compdef $program" "$zsh/_$program" || fail "$program has no completion for zsh"
done
[ "$(find /usr/share/man/man1 -name 'quorate-ctl-*.1.gz' | wc -l)" -gt 50 ] || fail "man pages of commands are missing"
[ -f /usr/share/man/man1/quorate-backup-agent.1.gz ] || fail "the man page of quorate-backup-agent is a broken link"
has /usr/share/doc/quorate/docs/recovery.md 644 root:root
has /etc/quorate 755 root:root
has /var/lib/quorate 700 quorate:quorate
getent passwd quorate | grep ':/var/lib/quorate:.*nologin' > /dev/null || fail "no account quorate without a shell"
for service in quorate-server quorate-backup-agent; do
    has "/etc/default/$service" 640 root:root
    [ "$(systemctl is-enabled "$service")" = disabled ] || fail "$service was enabled by the installation"
    systemctl is-active --quiet "$service" && fail "$service was started by the installation"
    systemd-analyze verify --man=no "$service.service" 2>&1 | grep -i "$service" && fail "the unit of $service is invalid"
    # The exposure score ranges from 0 (fully sandboxed) to 100.
    systemd-analyze security --no-pager --threshold=25 "$service" > /tmp/exposure || { cat /tmp/exposure; fail "$service is not sandboxed enough"; }
done
if [ "$format" = deb ]; then dpkg -L quorate-backup-agent; else rpm -ql quorate-backup-agent; fi | grep '^/etc/.' &&
    fail "the package owns a file that setup writes"

say "checking that the unit keeps retrying a start that fails"
mkdir -p /run/systemd/system/quorate-server.service.d
printf '[Service]\nRestartSec=100ms\nExecStartPre=/bin/false\n' > /run/systemd/system/quorate-server.service.d/fail.conf
systemctl daemon-reload
systemctl start --no-block quorate-server
retried() { [ "$(systemctl show --property NRestarts --value quorate-server)" -gt 10 ]; }
for _ in $(seq 600); do retried && break; sleep 0.1; done
retried || fail "the unit gave up"
systemctl stop quorate-server
rm -r /run/systemd/system/quorate-server.service.d
systemctl daemon-reload

say "starting the server with the default config, and the backup agent"
systemctl enable --now quorate-server
[ "$(quorate ctl put tried yes)" = OK ] || fail "put failed"
quorate --once | grep "$(hostname)" > /dev/null || fail "the dashboard does not show the member"
cat > /etc/default/quorate-backup-agent <<SETTINGS
QUORATE_BACKUP_ENDPOINTS=http://127.0.0.1:2379
QUORATE_BACKUP_STORE=file:///var/lib/quorate-backup-agent/store
QUORATE_BACKUP_SCHEDULE="* * * * * *"
SETTINGS
systemctl enable --now quorate-backup-agent
backs_up /var/lib/private/quorate-backup-agent/store

say "checking the etcd, etcdctl and etcdutl links"
etcd --version | grep '^etcd Version: 3' > /dev/null || fail "etcd is not the server"
[ "$(ETCDCTL_API=3 etcdctl get tried --print-value-only)" = yes ] || fail "etcdctl is not quorate"
etcdutl version | grep '^etcdutl version: 3' > /dev/null || fail "etcdutl is not quorate"

say "checking that an upgrade keeps config and data, and restarts the services"
echo 'ETCD_MAX_SNAPSHOTS=7' >> /etc/default/quorate-server
before=$(process quorate-server)
install_all
grep -q '^ETCD_MAX_SNAPSHOTS=7' /etc/default/quorate-server || fail "the config was overwritten"
grep -q '^QUORATE_BACKUP_STORE=' /etc/default/quorate-backup-agent || fail "the agent's settings were overwritten"
[ "$(process quorate-server)" != "$before" ] || fail "the old process is still running"
active quorate-server
active quorate-backup-agent
value tried yes

upgrade_keeps_policy
upgrades_unattended 0.2.0
upgrades_unattended 0.3.0
upgrades_unattended 0.4.0

if [ "$format" = rpm ]; then
    say "imitating systemd 219: the units lose every newer directive"
    systemctl stop quorate-backup-agent quorate-server
    rm -rf /var/lib/quorate-backup-agent /var/lib/private/quorate-backup-agent /run/quorate-backup-agent /srv/backups
    mv /usr/bin/systemctl /usr/lib/systemctl
    # shellcheck disable=SC2016
    printf '#!/bin/sh\nif [ "$1" = --version ]; then echo systemd 219; else exec /usr/lib/systemctl "$@"; fi\n' |
        install /dev/stdin /usr/bin/systemctl
    install_all
    drop_in=/etc/systemd/system/quorate-backup-agent.service.d/old-systemd.conf
    [ -e "$drop_in" ] || fail "the package installed no drop-in"
    # The agent itself reads the LoadCredential lines. The drop-in points it away from the copies of this systemd.
    awk '!/^#/ && $2 > 219 && $1 ~ /=/ && $1 != "LoadCredential=" && $1 != "SetCredential=" { print "/^" $1 "/d" }' /systemd-releases.txt |
        sed -i -f - /usr/lib/systemd/system/quorate-*.service
    systemctl daemon-reload
    systemctl start quorate-server
    quorate ctl user add root:secret && quorate ctl user grant-role root root && quorate ctl auth enable
    # As on a host without the package, setup must add the drop-in and the account.
    rm "$drop_in"
    userdel quorate-backup
    echo secret > /root/password
    quorate backup setup --yes --store file:///srv/backups --user root --password-file /root/password || fail "setup failed"
    has "/proc/$(process quorate-backup-agent)/task" 555 quorate-backup:quorate-backup
    has /etc/quorate/root.password 600 root:root
    has /run/quorate-backup-agent.credentials 750 root:quorate-backup
    has /run/quorate-backup-agent.credentials/password 440 root:quorate-backup
    grep -z '^CREDENTIALS_DIRECTORY=/run/quorate-backup-agent.credentials$' "/proc/$(process quorate-backup-agent)/environ" > /dev/null ||
        fail "the agent does not use the copies"
    systemctl stop quorate-backup-agent
    [ ! -e /run/quorate-backup-agent.credentials ] || fail "the copies of the secrets outlive the service"
    systemctl start quorate-backup-agent
    # What setup wrote is configuration, which outlives the package.
    rm "${drop_in%/*}/setup.conf" /etc/systemd/system/quorate-backup-agent-renewal.{path,service}
fi

say "checking that removal stops the services and keeps the data"
all='quorate-as-etcd quorate-backup-agent quorate-dbgsym quorate-server quorate-tools'
if [ "$format" = deb ]; then
    # shellcheck disable=SC2086
    dpkg -r $all
    [ -e /etc/default/quorate-server ] || fail "removal without purge deleted the config"
    dpkg -P quorate-backup-agent quorate-server | grep 'kept the data in /var/lib/quorate' > /dev/null || fail "purge did not mention the kept data"
    [ ! -e /etc/default/quorate-server ] || fail "purge left the config"
else
    rpm -V --nodeps quorate-tools || fail "rpm -V reports modified files"
    # shellcheck disable=SC2086
    rpm -e $all | grep 'kept the data in /var/lib/quorate' > /dev/null || fail "removal did not mention the kept data"
    [ -e /etc/default/quorate-server.rpmsave ] || fail "the edited config was not saved"
fi
for service in quorate-server quorate-backup-agent; do
    systemctl is-active --quiet "$service" && fail "$service still runs"
done
[ -d /var/lib/quorate/data/member ] || fail "the data is gone"
left=$(find /usr/bin /usr/lib/systemd /usr/share /usr/lib/debug /etc/systemd -name '*quorate*' 2> /dev/null | head -5) || true
[ -z "$left" ] || fail "left behind: $left"
say "passed"
