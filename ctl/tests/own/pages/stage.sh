# shellcheck shell=bash
# Sets up the sandbox for a page's commands: a private network and /tmp, and the Quorate and etcd
# binaries from the directories BUILT and ETCD. Everything stops when the shell exits.

ip link set lo up
mkdir -p /run/quorate-pages
mount -t tmpfs tmpfs /run/quorate-pages
mkdir /run/quorate-pages/built /run/quorate-pages/etcd /run/quorate-pages/bin
mount --bind "$BUILT" /run/quorate-pages/built
mount --bind "$ETCD" /run/quorate-pages/etcd
mount -t tmpfs tmpfs /tmp
BIN=/run/quorate-pages/bin
export HOME=/tmp

# Replaces a command that needs a user or a full system with a stub script.
stub() {
    printf '#!/usr/bin/env bash\n%s\n' "$2" > "$BIN/$1"
    chmod +x "$BIN/$1"
}
# The dashboard draws one frame and exits, because nobody can press q.
# shellcheck disable=SC2016 # The stub expands it.
stub quorate 'exec /run/quorate-pages/built/quorate "${@:---once}"'

# Waits until the members on loopback serve requests, as a reader would before continuing.
serving() {
    local endpoints=127.0.0.1:2379
    [ "$1" = 1 ] || endpoints=127.0.0.1:12379,127.0.0.1:22379,127.0.0.1:32379
    for _ in $(seq 200); do
        env -u ETCDCTL_ENDPOINTS quorate ctl --endpoints "$endpoints" --command-timeout 1s endpoint health > /tmp/health 2>&1 && return
        sleep 0.1
    done
    cat /tmp/health
    return 1
}

# One host with the tarball installed.
as_one_host() {
    cd /tmp || return
    export PATH=$BIN:/run/quorate-pages/built:/run/quorate-pages/etcd:$PATH
}

# Three hosts with the packages installed, each in its own network namespace. The argument names the members' binary.
as_three_hosts() {
    local n
    export SERVER=$1
    mkdir -p /run/netns
    mount -t tmpfs tmpfs /run/netns
    ip link add machines type bridge
    ip addr add 10.0.0.254/24 dev machines
    ip link set machines up
    for n in 1 2 3; do
        ip netns add "m$n"
        ip link add "to-m$n" type veth peer name eth0 netns "m$n"
        ip link set "to-m$n" master machines up
        ip -n "m$n" addr add "10.0.0.$n/24" dev eth0
        ip -n "m$n" link set eth0 up
        ip -n "m$n" link set lo up
    done
    mkdir -p /etc/quorate /var/lib/quorate
    mount -t tmpfs tmpfs /etc/quorate
    mount -t tmpfs tmpfs /var/lib/quorate
    ln -s /var/lib/quorate/m1 /var/lib/quorate/data
    # shellcheck disable=SC2016 # The stub expands it.
    stub systemctl '[ "$*" = "enable --now quorate-server" ] && for n in 1 2 3; do /tmp/start "m$n"; done; /tmp/wait'
    stub dpkg 'exit 0'
    export PATH=$BIN:/run/quorate-pages/built:/run/quorate-pages/etcd:$PATH
    cat > /tmp/start << 'START'
#!/usr/bin/env bash
set -a
. "/tmp/settings.$1"
ip netns exec "$1" "$SERVER" --data-dir "/var/lib/quorate/$1" >> "/tmp/$1.log" 2>&1 &
echo $! > "/tmp/$1.pid"
START
    cat > /tmp/wait << 'WAIT'
#!/usr/bin/env bash
for _ in $(seq 25); do
    quorate ctl --command-timeout 1s endpoint health > /tmp/health 2>&1 && exit
    sleep 0.1
done
cat /tmp/health /tmp/m*.log
exit 1
WAIT
    chmod +x /tmp/start /tmp/wait
}

# Reads the first host's /etc/default/quorate-server from stdin, and derives the other two.
settings() {
    cat > /tmp/settings.m1
    local n
    for n in 2 3; do
        sed "/INITIAL_CLUSTER=/!{s/m1/m$n/;s/10.0.0.1/10.0.0.$n/}" /tmp/settings.m1 > "/tmp/settings.m$n"
    done
}

kill_member() {
    kill -9 "$(cat "/tmp/$1.pid")"
    while kill -0 "$(cat "/tmp/$1.pid")" 2> /dev/null; do sleep 0.05; done
}

put_keys() {
    local n
    for n in $(seq 20); do quorate ctl put "some$n" "$n" > /dev/null; done
}

# Starts a replacement member with an empty data directory, joining the existing cluster.
start_added() {
    rm -r "/var/lib/quorate/$1"
    sed -i 's/STATE=new/STATE=existing/' "/tmp/settings.$1"
    /tmp/start "$1"
    sleep 3
}

start_rescued() {
    rm -f /var/lib/quorate/data
    mv /var/lib/quorate/m1 /var/lib/quorate/old
    mv /var/lib/quorate/new /var/lib/quorate/m1
    /tmp/start m1
    ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 /tmp/wait
}
