#!/usr/bin/env bash
# Usage: boot.sh HOST_DIR LOWER_DIRS. Boots systemd in new namespaces, on an overlay whose changes go to HOST_DIR/disk.
# Lists the cgroups that it creates in HOST_DIR/cgroups, and writes the PID of systemd to HOST_DIR/pid.
set -euo pipefail
dir=$1 lower=$2
root=$dir/root lab=$(dirname "$dir")
cgroup=$(basename "$lab")-$(basename "$dir")

# Prints the controllers and the current cgroup of each cgroup v1 hierarchy that is mounted in the usual place.
hierarchies() {
    while IFS=: read -r _ controllers path; do
        if [ -n "$controllers" ] && [ -d "/sys/fs/cgroup/${controllers#name=}" ]; then echo "$controllers $path"; fi
    done < /proc/self/cgroup
}

join_cgroup() {
    echo "$1" >> "$dir/cgroups"
    mkdir "$1"
    for file in cpuset.cpus cpuset.mems; do
        if [ -e "$1/tasks" ] && [ -e "$1/$file" ]; then cat "$1/../$file" > "$1/$file"; fi
    done
    echo $$ > "$1/cgroup.procs"
}

if [ $$ != 1 ]; then
    if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
        # In cgroup v2, a cgroup that has processes cannot pass controllers on to its children.
        join_cgroup "/sys/fs/cgroup/$cgroup"
    else
        # Stay below the caller's cgroups, so that its limits still apply.
        while read -r controllers path; do join_cgroup "/sys/fs/cgroup/${controllers#name=}$path/$cgroup"; done <<< "$(hierarchies)"
        if [ -d /sys/fs/cgroup/unified ]; then join_cgroup "/sys/fs/cgroup/unified$(sed -n 's/^0:://p' /proc/self/cgroup)/$cgroup"; fi
    fi
    exec unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child bash "$0" "$@"
fi

mkdir -p "$root" "$dir"/disk/{upper,work}
mount -t overlay overlay -o "lowerdir=$lower,upperdir=$dir/disk/upper,workdir=$dir/disk/work,redirect_dir=on" "$root"
# Container runtimes create overlays, which cannot be stored on another overlay.
for name in containerd containers docker kubelet; do
    mkdir -p "$dir/disk/$name" "$root/var/lib/$name"
    mount --bind "$dir/disk/$name" "$root/var/lib/$name"
done
mount --mkdir --bind "$lab/shared" "$root/mnt/shared"
mount -t tmpfs -o mode=755 tmpfs "$root/run"

mount -t tmpfs -o mode=755 tmpfs "$root/dev"
cp -a /dev/{null,zero,full,random,urandom,tty} "$root/dev/"
mkdir "$root"/dev/{pts,shm}
mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
# The kubelet does not start without this device.
ln -s null "$root/dev/kmsg"

# The kernel is shared with the real host, so sysctls are read-only. The kubelet requires six values, so plain files are mounted over them.
mount -t proc proc "$root/proc"
mount --bind -o ro "$root/proc/sys" "$root/proc/sys"
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" > "$root/run/setting"
    mount --bind "$root/run/setting" "$root/proc/sys/${setting%=*}"
    rm "$root/run/setting"
done
mount -t sysfs -o ro sysfs "$root/sys"
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
else
    mount -t tmpfs -o mode=755 tmpfs "$root/sys/fs/cgroup"
    while read -r controllers _; do
        mount --mkdir -t cgroup -o "$controllers" cgroup "$root/sys/fs/cgroup/${controllers#name=}"
    done <<< "$(hierarchies)"
    if [ -d /sys/fs/cgroup/unified ]; then mount --mkdir -t cgroup2 cgroup2 "$root/sys/fs/cgroup/unified"; fi
    mount -o remount,ro "$root/sys/fs/cgroup"
fi

basename "$dir" > "$root/etc/hostname"
# /proc is still the caller's, so this is the PID in the caller's namespace.
read -r pid _ < /proc/self/stat
echo "$pid" > "$dir/pid"
# The caller now connects the network, and then closes stdin.
read -r _ || true

cd "$root"
pivot_root . media
umount --lazy /media
mount --make-rshared /
exec env -i container=lab setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-syslog /lib/systemd/systemd
