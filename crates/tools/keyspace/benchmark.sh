#!/bin/sh
# Measures time and peak memory on generated snapshots. Needs GNU time and 5 GiB in TMPDIR.
# Usage: crates/tools/keyspace/benchmark.sh [DIRECTORY-WITH-BINARIES]    Without a directory, it builds them in release mode.
set -eu
cd "$(dirname "$0")/../../.."
[ $# -gt 0 ] || cargo build --release --workspace --bins --example sample_snapshot
bin=${1:-target/release}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

measure() {
    label=$1
    shift
    /usr/bin/time -f "  $label: %e s (%U user, %S system), %M KiB" "$@" > /dev/null
}

# Each pair is the size of the file in MiB, and the size of a value in bytes.
for shape in ${SHAPES:-102:1200 1024:1200 102:40 1024:40}; do
    rm -rf "${work:?}"/*
    "$bin/examples/sample_snapshot" "$work/snapshot.db" "${shape%:*}" "${shape#*:}"
    measure du "$bin/quoratectl" du --depth 3 --file "$work/snapshot.db"
    agent=$bin/quorate-backup-agent
    measure "keys of one namespace, from the file" "$agent" keys /registry/pods/ns-7/ --from-file "$work/snapshot.db"
    "$agent" import "$work/snapshot.db" --store "file://$work/store" --log-level error > /dev/null
    for prefix in /registry/pods/ns-7/ /registry/pods/; do
        measure "keys $prefix, from a compressed backup" "$agent" keys $prefix --from-backup latest --store "file://$work/store" --log-level error
    done
done
