#!/usr/bin/env bash
# Usage: server.sh DIRECTORY. Runs on a test host. Installs the server there under the name `etcd`.
set -euo pipefail

install -D --target-directory "$1" /opt/server/*
if [ ! -e "$1/etcd" ]; then ln -s quorate-server "$1/etcd"; fi
