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

    def is_healthy(self, container: str) -> bool:
        """Runs the image's health check, which podman does not run automatically without systemd."""
        return subprocess.run([*self.words, "healthcheck", "run", container], capture_output=True).returncode == 0

    def wait_until_healthy(self, container: str) -> None:
        for _ in range(60):
            if self.is_healthy(container):
                return
            time.sleep(0.5)
        sys.exit(f"container: {container} is not healthy: {self.podman('logs', '--tail=20', container)}")


def try_alone(engine: Engine, image: str) -> None:
    """Runs the image the way etcd's is often run: without a volume, and with flags instead of variables."""
    engine.podman("run", "--detach", "--name=alone", image, "/usr/local/bin/etcd", "--name=m1")
    engine.wait_until_healthy("alone")
    engine.podman("rm", "--force", "alone")
    print("container: runs with etcd's command line")


def listen(url: str) -> list[str]:
    return [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]


def try_health_check(engine: Engine, image: str, files: Path) -> None:
    files.mkdir()
    # The certificate does not name the listener, and belongs to a user of the host.
    request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=m1"]
    run("openssl", *request, "-keyout", f"{files}/m1.key", "-out", f"{files}/m1.crt", errors=engine.log)
    for file in files.iterdir():
        os.chown(file, 1000, 1000)
        file.chmod(0o644)
    (files / "etcd.yaml").write_text("listen-client-urls: http://127.0.0.1:3379\nadvertise-client-urls: http://127.0.0.1:3379\n")
    tls = ["--cert-file=/files/m1.crt", "--key-file=/files/m1.key", "--trusted-ca-file=/files/m1.crt", "--client-cert-auth"]
    variables = [f"--env=ETCD_{name}_CLIENT_URLS=https://0.0.0.0:3379" for name in ("LISTEN", "ADVERTISE")]
    cases = {
        "port": ["--volume=data:/etcd-data", image, "etcd", "--data-dir=/etcd-data", *listen("http://0.0.0.0:3379")],
        "mutual-tls": [image, "etcd", *tls, *listen("https://0.0.0.0:2379")],
        "variables": [*variables, "--env=ETCD_AUTO_TLS=true", image],
        "config-file": [image, "etcd", "--config-file=/files/etcd.yaml"],
    }
    for name, words in cases.items():
        engine.podman("run", "--detach", "--network=none", f"--name={name}", f"--volume={files}:/files:ro", *words)
        engine.wait_until_healthy(name)

    probe = [*engine.words, "exec", "--env=ETCDCTL_ENDPOINTS=localhost:3379", "config-file", "quorate", "ctl", "probe"]
    assert "localhost:3379 is healthy" in run(*probe, errors=subprocess.STDOUT)
    engine.podman("rm", "--force", "--time=0", *cases)
    print("container: the health check follows the member's settings")


def try_root_owned_volume(engine: Engine, image: str, volume: Path) -> None:
    volume.mkdir()
    member = [f"--volume={volume}:/data", "--network=none", image, "etcd", "--data-dir=/data"]
    for mode in (0o755, 0o700):
        volume.chmod(mode)
        log = subprocess.run([*engine.words, "run", "--rm", *member], text=True, capture_output=True, timeout=60).stderr
        assert "`chown -R 65532:65532 /data`" in log and "`--user 0`" in log, log
    for user in ("0", "65532"):
        engine.podman("run", "--detach", "--name=remedy", f"--user={user}", *member)
        engine.wait_until_healthy("remedy")
        engine.podman("rm", "--force", "remedy")
        run("chown", "-R", "65532:65532", str(volume))
    print("container: both remedies for root's volume are named, and work")


def try_lost_quorum(engine: Engine) -> None:
    """With authentication, a rejected read counts as healthy. That must not hide an outage."""
    survivor, *others = engine.podman("ps", "--quiet").split()
    for command in ("user add root:secret", "user grant-role root root", "auth enable"):
        engine.podman("exec", survivor, "etcdctl", "--command-timeout=60s", *command.split())
    engine.wait_until_healthy(survivor)
    engine.podman("stop", *others)
    assert not engine.is_healthy(survivor), "a member without a quorum is healthy"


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
        if again and len(services) > 1:
            try_lost_quorum(engine)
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
        image = engine.podman("pull", "--quiet", f"docker-archive:{sys.argv[1]}")
        try_alone(engine, image)
        try_health_check(engine, image, stage / "files")
        try_root_owned_volume(engine, image, stage / "volume")
        try_file(engine, "compose.yaml", 2379)
        try_file(engine, "compose.three.yaml", 12379)
    except subprocess.CalledProcessError as error:
        sys.exit(f"container: {error}\n{(stage / 'engine.log').read_text()[-3000:]}")
    finally:
        engine.service.terminate()
        engine.service.wait()


main()
