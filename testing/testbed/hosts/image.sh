#!/usr/bin/env bash
# Usage: image.sh NAME:TAG ARCHIVE PROGRAM [ARGUMENT]. Writes a container image that runs one
# program as root, in the format of `docker save`. If IMAGE_ROOT is set, the image starts from that
# directory, which is consumed. IMAGE_USER and IMAGE_WORKDIR are USER and WORKDIR of a Containerfile.
# IMAGE_GUEST is a debug binary that will be mounted into a container, and needs its libraries there.
set -euo pipefail
name=$1 archive=$2 program=$3 argument=${4:+, \"$4\"}
work=$(mktemp -d "$archive.XXXXXX")
trap 'rm -rf "$work"' EXIT

if [ -n "${IMAGE_ROOT:-}" ]; then mv "$IMAGE_ROOT" "$work/root"; fi
bin=$work/root/usr/local/bin
mkdir -p "$bin" "$work/root/tmp"
if [ "$(basename "$program")" = quorate-server ]; then
    # Every host imports the image, and most of a debug build is debug information.
    strip -o "$bin/quorate-server" "$program"
    ln -s quorate-server "$bin/etcd"
elif [ ! -e "$bin/$(basename "$program")" ]; then
    cp "$program" "$bin/"
fi
# Some Go programs need the dynamic loader, although ldd lists nothing for them.
libraries=$(ldd /bin/true "$program" ${IMAGE_GUEST:+"$IMAGE_GUEST"} 2> /dev/null | grep -o '/[^ ]*\.so[^ :]*' | sort -u || true)
for library in $libraries; do install -D "$library" "$work/root$library"; done
tar --create --file "$work/layer.tar" --directory "$work/root" .
digest=$(openssl dgst -sha256 -r "$work/layer.tar")
cat > "$work/config.json" << END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "rootfs": {"type": "layers", "diff_ids": ["sha256:${digest%% *}"]},
 "config": {"Env": ["PATH=/usr/local/bin"], "Cmd": ["$(basename "$program")"$argument],
  "User": "${IMAGE_USER:-}", "WorkingDir": "${IMAGE_WORKDIR:-}"}}
END
echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"localhost/$name\"], \"Layers\": [\"layer.tar\"]}]" > "$work/manifest.json"
tar --create --file "$archive" --directory "$work" manifest.json config.json layer.tar
