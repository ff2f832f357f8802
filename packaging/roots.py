"""Root directories that stand in for users' hosts, with a tarball unpacked in each. The caller has private namespaces."""

import ctypes
import errno
import os
import re
import shutil
import struct
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

ENVIRONMENT = {
    "PATH": os.environ["PATH"] + ":/usr/sbin:/usr/local/bin:/bin",
    "TERM": "xterm",
    "AWS_ACCESS_KEY_ID": "trial",
    "AWS_SECRET_ACCESS_KEY": "secret",
    "AWS_EC2_METADATA_DISABLED": "true",
}
TIMEOUT = 180
NOBODY = 65534
# finit_module, on x86-64.
LAST_CALL_OF_LINUX_3_10 = 313

Process = subprocess.Popen[bytes]


def wait_for(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not is_done():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.2)


def stop(*processes: Process) -> None:
    for process in processes:
        process.kill()
        process.wait()


def imitate_linux_3_10() -> None:
    """Makes every later system call fail as unknown, in this process and its children."""
    load_number, jump_if_greater, answer = 0x20, 0x25, 0x06
    fail, allow = 0x50000 | errno.ENOSYS, 0x7FFF0000
    steps = [(load_number, 0, 0, 0), (jump_if_greater, 0, 1, LAST_CALL_OF_LINUX_3_10), (answer, 0, 0, fail), (answer, 0, 0, allow)]
    program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    set_seccomp, as_filter = 22, 2
    assert ctypes.CDLL(None).prctl(set_seccomp, as_filter, struct.pack("HP", len(steps), ctypes.addressof(program)), 0, 0) == 0


@dataclass
class Host:
    """Runs programs on the real host, and keeps the logs of those that it starts."""

    logs: Path
    prefix: list[str | Path] = field(default_factory=list)
    before_exec: Callable[[], None] | None = None

    def spawn(self, words: tuple[str | Path, ...], output: int, keyboard: int = subprocess.DEVNULL) -> Process:
        command = self.command(*words)
        return subprocess.Popen(command, env=ENVIRONMENT, stdin=keyboard, stdout=output, stderr=output, preexec_fn=self.before_exec)

    def command(self, *words: str | Path) -> list[str | Path]:
        return [*self.prefix, *words]

    def attempt(self, *words: str | Path) -> subprocess.CompletedProcess[str]:
        command = self.command(*words)
        return subprocess.run(command, env=ENVIRONMENT, text=True, capture_output=True, timeout=TIMEOUT, preexec_fn=self.before_exec)

    def run(self, *words: str | Path) -> str:
        done = self.attempt(*words)
        assert done.returncode == 0, f"{words}: exit status {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout

    def start(self, name: str, *words: str | Path, keyboard: int = subprocess.DEVNULL) -> Process:
        with (self.logs / f"{name}.log").open("wb") as log:
            return self.spawn(words, log.fileno(), keyboard)

    def log(self, name: str) -> str:
        return (self.logs / f"{name}.log").read_text()


class Root(Host):
    """Has the tarball's programs, `/proc`, `/dev`, a hosts file and one CA. It has no shell, and no C library unless they need one."""

    def __init__(self, host: Host, name: str, tarball: Path, emulator: str | None = None) -> None:
        self.name, self.dir, self.emulator = name, host.logs / name, emulator
        super().__init__(host.logs, ["chroot", self.dir])
        for directory in ("usr/local/bin", "etc/ssl/certs", "proc", "dev", "tmp", "var/tmp"):
            (self.dir / directory).mkdir(parents=True)
        (self.dir / "usr/local/bin").chmod(0o2775)
        # Until 0.3.0, the tarball installed a file where it now has a link.
        (self.dir / "usr/local/bin/quorate-backup-agent").write_text("an earlier release")
        host.run("tar", "-xzf", tarball, "--strip-components=1", "-C", self.dir / "usr/local")
        assert (self.dir / "usr/local/bin").stat().st_mode & 0o7777 == 0o2775, "the tarball changes existing directories"
        host.run("mount", "-t", "proc", "proc", self.dir / "proc")
        host.run("mount", "--bind", "/dev", self.dir / "dev")
        (self.dir / "etc/hosts").write_text("127.0.0.1 localhost s3.test\n")
        self.ca = Path(shutil.copy(host.logs / "ca.crt", self.dir / "etc/ssl/certs/ca-certificates.crt"))
        if emulator:
            self.add(emulator, emulator)
        libraries = set(re.findall(r"\s(/\S+) \(0x", host.attempt("ldd", *(self.dir / "usr/local/bin").iterdir()).stdout))
        for library in libraries:
            self.add(library, library)
        self.is_static = not libraries

    def command(self, *words: str | Path) -> list[str | Path]:
        # The emulator does not search the PATH.
        return super().command(*((f"/{self.emulator}", f"/usr/local/bin/{words[0]}", *words[1:]) if self.emulator else words))

    def add(self, program: str | Path, to: str) -> None:
        target = self.dir / to.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(shutil.which(program) or program, target)

    def make_centos_7(self, sysroot: Path) -> None:
        """Adds its glibc, its name service settings and its place for CAs, and takes away the newer system calls."""
        if self.is_static:
            shutil.copytree(sysroot / "lib64", self.dir / "lib64", symlinks=True)
            assert "version 2.17" in self.run("/lib64/libc.so.6")
        shutil.copy(sysroot / "etc/nsswitch.conf", self.dir / "etc")
        (self.dir / "etc/pki/tls/certs").mkdir(parents=True)
        self.ca = self.ca.rename(self.dir / "etc/pki/tls/certs/ca-bundle.crt")
        if os.uname().machine == "x86_64":
            self.before_exec = imitate_linux_3_10

    def make_minimal(self) -> None:
        """Keeps only the two programs of the tarball, and runs commands as an ordinary user who has no account."""
        shutil.rmtree(self.dir / "usr/local/share")
        for path in (self.dir / "usr/local/bin").iterdir():
            if path.is_symlink():
                path.unlink()
        (self.dir / "etc/hosts").unlink()
        self.ca.unlink()
        (self.dir / "tmp").chmod(0o1777)
        self.prefix = ["chroot", f"--userspec={NOBODY}:{NOBODY}", "--groups=", self.dir]

    def make_alpine(self, busybox: Path) -> None:
        self.add(busybox, "bin/busybox")
        self.run("/bin/busybox", "--install", "-s", "/bin")
        # Alpine's BusyBox has this command, and Debian's does not.
        (self.dir / "bin/nohup").write_text('#!/bin/sh\ntrap "" HUP\nexec "$@"\n')
        (self.dir / "bin/nohup").chmod(0o755)
