"""Runs a tarball's programs in a root directory that has nothing else: no shell, and for static programs no C library.

Usage: tarball.py TARBALL EMPTY_DIR ETCD_DIR VERSITYGW [EMULATOR]. `cargo xtask release --try` runs this in private namespaces."""

import json
import os
import re
import shutil
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

TARBALL, STAGE, ETCD, VERSITYGW = map(Path, sys.argv[1:5])
EMULATOR = sys.argv[5:]
ROOT = STAGE / "root"
PEERS = [f"m{n}=http://127.0.0.1:{n}2380" for n in (1, 2, 3)]
ENVIRONMENT = {
    "PATH": os.environ["PATH"] + ":/usr/sbin",
    "AWS_ACCESS_KEY_ID": "trial",
    "AWS_SECRET_ACCESS_KEY": "secret",
    "AWS_EC2_METADATA_DISABLED": "true",
}
STORE = ["--store=s3://backups/etcd", "--s3-endpoint=https://s3.test:9000", "--s3-region=us-east-1"]


def run(*words: str | Path) -> str:
    done = subprocess.run(words, env=ENVIRONMENT, text=True, capture_output=True, timeout=300)
    assert done.returncode == 0, f"{words}: exit status {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def start(name: str, *words: str | Path) -> subprocess.Popen[bytes]:
    with (STAGE / f"{name}.log").open("wb") as log:
        return subprocess.Popen(words, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def inside(program: str, *words: str) -> list[str]:
    return ["chroot", str(ROOT), *(f"/{name}" for name in EMULATOR), f"/usr/local/bin/{program}", *words]


def ctl(n: int, *words: str) -> list[str]:
    return inside("quoratectl", f"--endpoints=127.0.0.1:{n}2379", *words)


def wait_for(what: str, is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not is_done():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.5)


def wait_until_healthy(n: int) -> None:
    wait_for(f"m{n}", lambda: subprocess.run(ctl(n, "endpoint", "health"), env=ENVIRONMENT, capture_output=True).returncode == 0)


def flags(n: int, data_dir: str | Path, peers: list[str]) -> list[str]:
    client, peer = f"http://127.0.0.1:{n}2379", f"http://127.0.0.1:{n}2380"
    urls = [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
    urls += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    return [f"--name=m{n}", f"--data-dir={data_dir}", *urls, "--initial-cluster=" + ",".join(peers)]


def stop(*processes: subprocess.Popen[bytes]) -> None:
    for process in processes:
        process.kill()
        process.wait()


def make_root() -> None:
    for name in ("usr/local", "etc/ssl/certs", "proc", "dev", "tmp", "var/tmp"):
        (ROOT / name).mkdir(parents=True)
    run("tar", "-xzf", TARBALL, "--strip-components=1", "-C", ROOT / "usr/local")
    run("mount", "-t", "proc", "proc", ROOT / "proc")
    run("mount", "--bind", "/dev", ROOT / "dev")
    (ROOT / "etc/hosts").write_text("127.0.0.1 localhost s3.test\n")
    for name in EMULATOR:
        shutil.copy(shutil.which(name) or name, ROOT)
    needed = subprocess.run(["ldd", *(ROOT / "usr/local/bin").iterdir()], text=True, capture_output=True).stdout
    libraries = set(re.findall(r"\s(/\S+) \(0x", needed))
    for library in libraries:
        run("install", "-D", library, f"{ROOT}{library}")
    print("tarball: the root has", "this host's C library, because a program is dynamic" if libraries else "no C library")


def start_s3() -> None:
    key, certificate, ca = STAGE / "s3.key", STAGE / "s3.crt", ROOT / "etc/ssl/certs/ca-certificates.crt"
    request = ["openssl", "req", "-x509", "-nodes", "-newkey", "rsa:2048"]
    run(*request, "-subj", "/CN=CA", "-keyout", STAGE / "ca.key", "-out", ca)
    leaf = ["-subj", "/CN=s3.test", "-addext", "subjectAltName=DNS:s3.test", "-addext", "basicConstraints=CA:FALSE"]
    run(*request, *leaf, "-CA", ca, "-CAkey", STAGE / "ca.key", "-keyout", key, "-out", certificate)
    (STAGE / "s3/backups").mkdir(parents=True)
    tls: list[str | Path] = ["--cert", certificate, "--key", key]
    start("s3", VERSITYGW, "--access", "trial", "--secret", "secret", "--port", "127.0.0.1:9000", *tls, "posix", STAGE / "s3")


def back_up_and_recover() -> None:
    members = [start(f"m{n}", *inside("quorate-server", *flags(n, f"/m{n}", PEERS))) for n in (1, 2, 3)]
    for n in (1, 2, 3):
        wait_until_healthy(n)
    run(*ctl(1, "put", "before", "backed up"))
    # On a slow host, doctor may rightly warn.
    assert "3 of 3" in subprocess.run(ctl(1, "doctor"), env=ENVIRONMENT, text=True, stdout=subprocess.PIPE).stdout
    assert "m3" in run(*inside("quorate-tui", "--once", "--endpoints=127.0.0.1:12379"))
    manifest = json.loads(run(*inside("quorate-backup-agent", "backup", "now", "--endpoints=127.0.0.1:12379", "--output=json", *STORE)))
    assert f"{manifest['tool_version']} ({manifest['tool_commit']})" in run(*inside("quorate-backup-agent", "--version"))
    run(*ctl(1, "put", "after", "not backed up"))
    stop(*members)

    source = ["--from-data-dir=/m1", "--data-dir=/recovered", f"--initial-cluster={PEERS[0]}", "--work-dir=/work", "--yes"]
    recovery = start("recover", *inside("quorate-backup-agent", "recover", *source, *STORE))
    wait_for("the start command", lambda: recovery.poll() is not None or "--listen-peer-urls" in (STAGE / "recover.log").read_text())
    member = start("recovered", *inside("quorate-server", *flags(1, "/recovered", PEERS[:1])))
    assert recovery.wait(timeout=300) == 0
    assert run(*ctl(1, "get", "", "--prefix", "--print-value-only")) == "not backed up\nbacked up\n"
    stop(member)
    print("tarball: doctor, the dashboard, a backup to S3 by name over TLS, and a recovery work")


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


def read_large_pages() -> None:
    """etcd keeps the page size of an existing database, so this one is as from an ARM64 kernel with 64 KiB pages."""
    (ROOT / "etcd/member/snap").mkdir(parents=True, mode=0o700)
    (ROOT / "etcd/member/snap/db").write_bytes(empty_bbolt(65536))
    etcd = start("etcd", ETCD / "etcd", *flags(1, ROOT / "etcd", PEERS[:1]))
    wait_until_healthy(1)
    etcdctl: list[str | Path] = [ETCD / "etcdctl", "--endpoints=127.0.0.1:12379"]
    # These need branch pages and overflow pages.
    for n in range(12):
        run(*etcdctl, "put", f"key{n}", "v" * 9000 * (n + 1))
    keys = run(*etcdctl, "get", "", "--prefix")
    run(*etcdctl, "snapshot", "save", ROOT / "snapshot.db")
    stop(etcd)
    assert struct.unpack_from("<I", (ROOT / "snapshot.db").read_bytes(), 24) == (65536,)
    status = run(ETCD / "etcdutl", "snapshot", "status", ROOT / "snapshot.db", "--write-out=json")
    assert json.loads(run(*ctl(1, "snapshot", "status", "/snapshot.db", "--write-out=json")))["hash"] == json.loads(status)["hash"]
    start("migrated", *inside("quorate-server", *flags(1, "/etcd", PEERS[:1])))
    wait_until_healthy(1)
    assert run(*etcdctl, "get", "", "--prefix") == keys
    print("tarball: etcd's snapshot and data directory with 64 KiB pages are read")


def main() -> None:
    run("ip", "link", "set", "lo", "up")
    make_root()
    try:
        start_s3()
        back_up_and_recover()
        read_large_pages()
    except (AssertionError, subprocess.TimeoutExpired):
        for log in sorted(STAGE.glob("*.log")):
            print(f"--- {log.name}\n{log.read_text()[-1500:]}", file=sys.stderr)
        raise


main()
