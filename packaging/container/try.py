"""Tests the server's image: loads it, and runs it alone and with the compose files.

Usage: try.py ARCHIVE EMPTY_DIR. `cargo xtask release --try` runs this in private namespaces."""

import os
import subprocess
import sys
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
SETTINGS = """
[containers]
# A host that is itself a container may not be allowed to raise these limits.
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
runtime = "runc"
[network]
# With aardvark-dns, this backend resolves the names of compose services.
network_backend = "netavark"
"""


def run(*words: str, errors: int | None = None) -> str:
    """Returns a command's stdout. Its stderr is inherited, or goes to the descriptor `errors`."""
    return subprocess.run(words, check=True, text=True, stdout=subprocess.PIPE, stderr=errors).stdout.strip()


class Engine:
    """Podman, with all its state in one directory. It also serves the Docker API."""

    def __init__(self, stage: Path) -> None:
        settings, socket = stage / "containers.conf", stage / "docker.sock"
        settings.write_text(SETTINGS)
        os.environ |= {"CONTAINERS_CONF": str(settings), "DOCKER_HOST": f"unix://{socket}"}
        self.words = ["podman", f"--root={stage}/containers", f"--runroot={stage}/running"]
        # Without systemd, podman prints many warnings about health checks.
        self.log = os.open(stage / "engine.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        service = [*self.words, "system", "service", "--time=0", f"unix://{socket}"]
        self.service = subprocess.Popen(service, stdout=self.log, stderr=self.log)
        while not socket.exists():
            assert self.service.poll() is None, "podman exited"
            time.sleep(0.1)

    def podman(self, *words: str) -> str:
        return run(*self.words, *words, errors=self.log)

    def wait_until_healthy(self, container: str) -> None:
        """Polls the image's health check, which podman does not run automatically without systemd."""
        for _ in range(60):
            if subprocess.run([*self.words, "healthcheck", "run", container], capture_output=True).returncode == 0:
                return
            time.sleep(0.5)
        sys.exit(f"container: {container} is not healthy: {self.podman('logs', '--tail=20', container)}")


def try_alone(engine: Engine, image: str) -> None:
    """Runs the image the way etcd's is often run: without a volume, and with flags instead of variables."""
    engine.podman("run", "--detach", "--name=alone", image, "/usr/local/bin/etcd", "--name=m1")
    engine.wait_until_healthy("alone")
    engine.podman("rm", "--force", "alone")
    print("container: runs with etcd's command line")


def try_file(engine: Engine, file: str, port: int) -> None:
    def compose(*words: str) -> str:
        return run("docker-compose", "--file", f"{HERE}/{file}", "--project-name=try", *words)

    services = compose("config", "--services").split()
    for again in (False, True):
        compose("up", "--detach")
        for container in engine.podman("ps", "--quiet").split():
            engine.wait_until_healthy(container)
        if not again:
            assert compose("exec", "-T", services[0], "etcdctl", "put", "key", "value") == "OK"
        found = compose("exec", "-T", services[-1], "etcdctl", "get", "key", "--print-value-only")
        assert found == "value", found
        assert "3.7" in run("curl", "--silent", "--fail", f"http://127.0.0.1:{port}/version")
        # `down` without `--volumes` keeps the data.
        compose("down")
    compose("down", "--volumes")
    print(f"container: {file}: {len(services)} members healthy; data survived recreating the containers")


def main() -> None:
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    stage = Path(sys.argv[2])
    engine = Engine(stage)
    try:
        # `podman load` would read the OCI index, and OCI has no health checks.
        try_alone(engine, engine.podman("pull", "--quiet", f"docker-archive:{sys.argv[1]}"))
        try_file(engine, "compose.yaml", 2379)
        try_file(engine, "compose.three.yaml", 12379)
    except subprocess.CalledProcessError as error:
        sys.exit(f"container: {error}\n{(stage / 'engine.log').read_text()[-3000:]}")
    finally:
        engine.service.terminate()
        engine.service.wait()


main()
