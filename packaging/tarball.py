"""Uses a tarball's programs in the roots of `roots.py`. `cargo xtask release --try` runs this in private namespaces."""

import argparse
import json
import os
import pty
import re
import shutil
import struct
import subprocess
import sys
import termios
from pathlib import Path

from roots import NOBODY, TIMEOUT, Host, Process, Root, stop, wait_for

PEERS = [f"m{n}=http://127.0.0.1:{n}2380" for n in (1, 2, 3)]
VALUES = "not backed up\nbacked up\n"
# As in a published guide for an Alpine image. It has no `exec`, and its data directory is relative.
SCRIPT = """#!/bin/sh
THIS_NAME=m1
THIS_IP=10.231.0.1
etcd --data-dir etcd --name ${THIS_NAME} \\
    --initial-advertise-peer-urls http://${THIS_IP}:2380 --listen-peer-urls http://${THIS_IP}:2380 \\
    --advertise-client-urls http://${THIS_IP}:2379 --listen-client-urls http://${THIS_IP}:2379 \\
    --initial-cluster CLUSTER --initial-cluster-state new
"""


def store(root: Root) -> list[str]:
    return [f"--store=s3://backups/{root.name}", "--s3-endpoint=https://s3.test:9000", "--s3-region=us-east-1"]


def ctl(n: int, *words: str) -> list[str]:
    return ["quorate", "ctl", f"--endpoints=127.0.0.1:{n}2379", *words]


def flags(name: str, data_dir: str | Path, peers: list[str], address: str) -> list[str]:
    """`address` lacks the end of the port."""
    client, peer = f"http://{address}2379", f"http://{address}2380"
    urls = [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
    urls += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    return [f"--name={name}", f"--data-dir={data_dir}", *urls, "--initial-cluster=" + ",".join(peers)]


def wait_until_healthy(root: Root, *command: str) -> None:
    wait_for(f"{command} in {root.name}", lambda: root.attempt(*command, "endpoint", "health").returncode == 0)


def start_members(root: Root, *data_dirs: str) -> list[Process]:
    members, peers = [], PEERS[: len(data_dirs)]
    for n, data_dir in enumerate(data_dirs, 1):
        members.append(root.start(f"m{n}", "quorate-server", *flags(f"m{n}", data_dir, peers, f"127.0.0.1:{n}")))
    for n in range(len(members)):
        wait_until_healthy(root, *ctl(n + 1))
    return members


def values(root: Root, *command: str) -> str:
    return root.run(*command, "get", "", "--prefix", "--print-value-only")


def start_s3(host: Host, versitygw: Path) -> None:
    ca, ca_key, certificate, key = (host.logs / name for name in ("ca.crt", "ca.key", "s3.crt", "s3.key"))
    request = ["openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048"]
    host.run(*request, "-subj", "/CN=CA", "-keyout", ca_key, "-out", ca)
    leaf = ["-subj", "/CN=s3.test", "-addext", "subjectAltName=DNS:s3.test", "-addext", "basicConstraints=CA:FALSE"]
    host.run(*request, *leaf, "-CA", ca, "-CAkey", ca_key, "-keyout", key, "-out", certificate)
    (host.logs / "s3/backups").mkdir(parents=True)
    tls: list[str | Path] = ["--cert", certificate, "--key", key]
    host.start("s3", versitygw, "--access", "trial", "--secret", "secret", "--port", "127.0.0.1:9000", *tls, "posix", host.logs / "s3")


def use_dashboard(root: Root) -> None:
    if root.emulator:
        # QEMU 7.2 lacks the ioctl TCGETS2, which raw mode needs.
        assert "m3" in root.attempt("quorate", "--endpoints=127.0.0.1:12379", "--once").stdout
        return
    user, terminal = pty.openpty()
    termios.tcsetwinsize(terminal, (40, 140))
    os.set_blocking(user, False)
    dashboard, screen = root.spawn(("quorate", "--endpoints=127.0.0.1:12379"), terminal, terminal), bytearray()

    def has_exited() -> bool:
        with open(user, "rb", buffering=0, closefd=False) as output:
            screen.extend(output.read() or b"")
        return dashboard.poll() is not None

    wait_for("the dashboard", lambda: has_exited() or b"m3" in screen)
    os.write(user, b"q")
    wait_for("the dashboard to quit", has_exited)
    assert dashboard.returncode == 0 and b"m3" in screen, screen.decode(errors="replace")


def back_up_and_recover(root: Root) -> None:
    members = start_members(root, "/m1", "/m2", "/m3")
    root.run(*ctl(1, "put", "before", "backed up"))
    # On a slow host, doctor may rightly warn.
    assert "3 of 3" in root.attempt("quorate", "doctor", "--endpoints=127.0.0.1:12379").stdout
    use_dashboard(root)
    # doctor recognises a failed start by etcd's words, which are not musl's.
    for address, words in [("127.0.0.1:1", "address already in use"), ("10.231.1.1:", "cannot assign requested address")]:
        assert words in root.attempt("quorate-server", *flags("m1", "/unused", [f"m1=http://{address}2380"], address)).stderr
    manifest = json.loads(root.run("quorate", "backup", "now", "--endpoints=127.0.0.1:12379", "--output=json", *store(root)))
    assert f"{manifest['tool_version']} ({manifest['tool_commit']})" in root.run("quorate", "--version")
    root.run(*ctl(1, "put", "after", "not backed up"))
    for n in (2, 3):
        assert values(root, *ctl(n)) == VALUES
    stop(*members)

    source = ["--from-data-dir=/m1", "--data-dir=/recovered", f"--initial-cluster={PEERS[0]}", "--work-dir=/work", "--yes"]
    recovery = root.start("recover", "quorate", "recover", *source, *store(root))
    wait_for("the start command", lambda: recovery.poll() is not None or "--listen-peer-urls" in root.log("recover"))
    assert recovery.poll() is None
    members = start_members(root, "/recovered")
    assert recovery.wait(timeout=TIMEOUT) == 0
    assert values(root, *ctl(1)) == VALUES
    stop(*members)
    dashboard = "the dashboard's --once" if root.emulator else "the dashboard"
    print(f"tarball: {root.name}: doctor, {dashboard}, a backup to S3 by name over TLS, and a recovery work")


def move_data(source: Root, target: Root) -> None:
    """After `back_up_and_recover`, which leaves the data of killed members, and a backup of the recovered cluster."""
    for n in (1, 2, 3):
        shutil.copytree(source.dir / f"m{n}", target.dir / f"moved{n}")
    members = start_members(target, "/moved1", "/moved2", "/moved3")
    assert all(values(target, *ctl(n)) == VALUES for n in (1, 2, 3))
    stop(*members)
    member = ["--name=m1", f"--initial-cluster={PEERS[0]}", "--initial-advertise-peer-urls=http://127.0.0.1:12380"]
    target.run("quorate", "backup", "restore", "latest", "--data-dir=/restored", *member, *store(source))
    members = start_members(target, "/restored")
    assert values(target, *ctl(1)) == VALUES
    stop(*members)
    print(f"tarball: {target.name} opens the data directories and the backup of {source.name}")


def type_command(root: Root, recovery: Process, request: str) -> None:
    """Runs the command that the recovery asks for."""
    wait_for(request, lambda: recovery.poll() is not None or re.search(request, root.log("recover")))
    command = re.search(request, root.log("recover"))
    assert command and root.start("typed", "sh", "-c", command[1]).wait() == 0


def recover_script(host: Host, root: Root, etcd: Path) -> None:
    """Two of three machines are lost. The survivor's etcd is started by a script in the root, where the agent gets no flags."""
    addresses = {f"m{n}": f"10.231.0.{n}" for n in (1, 2, 3)}
    peers = [f"{name}=http://{address}:2380" for name, address in addresses.items()]
    for address in addresses.values():
        host.run("ip", "address", "add", f"{address}/32", "dev", "lo")
    root.add(etcd, "usr/local/bin/etcd")
    (root.dir / "data").mkdir()
    (root.dir / "start.sh").write_text(SCRIPT.replace("CLUSTER", ",".join(peers)))
    survivor = root.start("m1", "sh", "-c", "cd /data && exec sh /start.sh")
    lost = [host.start(name, etcd, *flags(name, host.logs / name, peers, f"{addresses[name]}:")) for name in ("m2", "m3")]
    client = ["quorate", "ctl", "--endpoints=10.231.0.1:2379"]
    wait_until_healthy(root, *client)
    root.run(*client, "put", "before", "backed up")
    root.run("quorate", "backup", "now", client[2], *store(root))
    root.run(*client, "put", "after", "not backed up")
    stop(*lost)
    for name in ("m2", "m3"):
        host.run("ip", "address", "del", f"{addresses[name]}/32", "dev", "lo")
    wait_for("the quorum to be lost", lambda: "no leader" in root.attempt(*client, "endpoint", "status").stdout)

    recovery = root.start("recover", "quorate", "recover", "--yes", *store(root))
    type_command(root, recovery, r"would restart it: (.*)\n")
    type_command(root, recovery, r"as before:\n(.*)\n")
    assert recovery.wait(timeout=TIMEOUT) == 0 and survivor.poll() is not None
    assert values(root, *client) == VALUES
    # The unchanged script must start the recovered member.
    root.run("killall", "-9", "etcd")
    root.start("m1", "sh", "-c", "sleep 1 && cd /data && exec sh /start.sh")
    wait_until_healthy(root, *client)
    assert values(root, *client) == VALUES
    root.run("killall", "-9", "etcd")
    print(f"tarball: {root.name}: the agent recovers an etcd member that a script starts")


def empty_bbolt(page_size: int) -> bytes:
    """What bbolt writes first: two meta pages, the free list and the root leaf."""
    pages = []
    for number, kind in enumerate([0x04, 0x04, 0x10, 0x02]):
        page = struct.pack("<QHHI", number, kind, 0, 0)
        if kind == 0x04:
            meta = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, page_size, 0, 3, 0, 2, 4, number)
            fnv = 0xCBF29CE484222325
            for byte in meta:
                fnv = (fnv ^ byte) * 0x100000001B3 % 2**64
            page += meta + struct.pack("<Q", fnv)
        pages.append(page.ljust(page_size, b"\0"))
    return b"".join(pages)


def read_large_pages(host: Host, root: Root, etcd: Path) -> None:
    """etcd keeps the page size of an existing database, so this one is as from an ARM64 kernel with 64 KiB pages."""
    (root.dir / "etcd/member/snap").mkdir(parents=True, mode=0o700)
    (root.dir / "etcd/member/snap/db").write_bytes(empty_bbolt(65536))
    member = host.start("etcd", etcd, *flags("m1", root.dir / "etcd", PEERS[:1], "127.0.0.1:1"))
    wait_until_healthy(root, *ctl(1))
    etcdctl: list[str | Path] = [etcd.with_name("etcdctl"), "--endpoints=127.0.0.1:12379"]
    # These need branch pages and overflow pages.
    for n in range(12):
        host.run(*etcdctl, "put", f"key{n}", "v" * 9000 * (n + 1))
    keys, snapshot = host.run(*etcdctl, "get", "", "--prefix"), root.dir / "snapshot.db"
    host.run(*etcdctl, "snapshot", "save", snapshot)
    stop(member)
    assert struct.unpack_from("<I", snapshot.read_bytes(), 24) == (65536,)
    status = host.run(etcd.with_name("etcdutl"), "snapshot", "status", snapshot, "--write-out=json")
    assert json.loads(root.run(*ctl(1, "snapshot", "status", "/snapshot.db", "--write-out=json")))["hash"] == json.loads(status)["hash"]
    members = start_members(root, "/etcd")
    assert host.run(*etcdctl, "get", "", "--prefix") == keys
    stop(*members)
    print(f"tarball: {root.name}: etcd's snapshot and data directory with 64 KiB pages are read")


def find_manual(root: Root) -> None:
    for program in (root.dir / "usr/local/bin").iterdir():
        named = re.search(r"^Manual: /usr/(\S+) \(under /usr/local", root.run(program.name, "--help"), re.MULTILINE)
        assert named and (root.dir / "usr/local" / named[1] / "recovery.md").is_file(), f"{program.name} does not name the manual"
    print(f"tarball: {root.name}: every name's help leads to the manual")


def run_demo(root: Root) -> None:
    assert sorted(path.name for path in (root.dir / "usr/local/bin").iterdir()) == ["quorate", "quorate-server"]
    root.run("quorate", "demo", "--headless", "10")
    left = list((root.dir / "tmp").iterdir())
    assert not left, f"the demo left {left}"
    # Nothing reaps orphans in this namespace, and a zombie has no command line.
    commands = [path.read_bytes() for path in Path("/proc").glob("[0-9]*/cmdline") if path.parent.stat().st_uid == NOBODY]
    assert not any(commands), f"the demo left processes: {commands}"
    print(f"tarball: {root.name}: an ordinary user runs the demo with only the two programs, and it leaves nothing")


def try_roots(host: Host, options: argparse.Namespace) -> None:
    start_s3(host, options.versitygw)
    empty = Root(host, "emulated" if options.emulator else "empty", options.tarball, options.emulator)
    if not empty.is_static:
        print("tarball: the programs are dynamic, so every root gets this host's C library")
    find_manual(empty)
    back_up_and_recover(empty)
    read_large_pages(host, empty, options.etcd)
    if not options.emulator:
        minimal = Root(host, "minimal", options.tarball)
        minimal.make_minimal()
        run_demo(minimal)
        centos = Root(host, "centos-7", options.tarball)
        centos.make_centos_7(options.centos)
        back_up_and_recover(centos)
        alpine = Root(host, "alpine", options.tarball)
        alpine.make_alpine(options.busybox)
        recover_script(host, alpine, options.old_etcd)
    elif options.native:
        native = Root(host, "native", options.native)
        back_up_and_recover(native)
        move_data(native, empty)
        move_data(empty, native)
    else:
        print("tarball: SKIPPED moving data between architectures: the output directory has no tarball for this host")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tarball", type=Path)
    parser.add_argument("stage", type=Path, help="an empty directory")
    for name in ("etcd", "old-etcd", "versitygw", "busybox", "centos"):
        parser.add_argument(f"--{name}", type=Path, required=True)
    parser.add_argument("--emulator", help="for a tarball of another architecture")
    parser.add_argument("--native", type=Path, help="this host's tarball, with which the emulated one exchanges data")
    options = parser.parse_args()
    host = Host(options.stage)
    host.run("ip", "link", "set", "lo", "up")
    try:
        try_roots(host, options)
    except (AssertionError, subprocess.TimeoutExpired):
        for log in sorted(host.logs.glob("*.log")):
            print(f"--- {log.name}\n{log.read_text()[-1500:]}", file=sys.stderr)
        raise


main()
