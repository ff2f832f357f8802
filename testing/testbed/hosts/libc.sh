#!/usr/bin/env bash
# Usage: libc.sh ROOT. Replaces the glibc of a Debian system with this host's, if that is newer. Debug programs need the glibc that
# they were linked with, and the system's own programs run on any later one.
set -euo pipefail
root=$1

here=$(getconf GNU_LIBC_VERSION) there=$(chroot "$root" getconf GNU_LIBC_VERSION)
if printf '%s\n' "$here" "$there" | sort --check=quiet --version-sort; then exit; fi
libraries=$(dirname "$(ldd /bin/true | grep -o '/[^ ]*/libc\.so\.6')")
for file in $(chroot "$root" dpkg-query --listfiles libc6 | grep -E -- '-linux-gnu/[^/]+\.so'); do
    newer=$libraries/$(basename "$file")
    if [ -f "$newer" ]; then install "$newer" "$root$file"; fi
done
