"""Runs a command as in db-0, the only pod of a release of the Helm chart, with a stub of the Kubernetes API.

Usage: pod.py DIRECTORY PROGRAM ARGUMENT..., in private network, mount and PID namespaces.
DIRECTORY has the pod's volume, the release's record and the API's certificate. The pod reaches nothing but that directory.
"""

import json
import os
import shutil
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

DIRECTORY = Path(sys.argv[1])
COMMAND = sys.argv[2:]
RECORD = DIRECTORY / "record.json"
ACCOUNT = Path("/run/secrets/kubernetes.io/serviceaccount")
METADATA = {"creationTimestamp": "2026-01-01T00:00:00Z", "generation": 1}
VARIABLES = {
    "KUBERNETES_SERVICE_HOST": "127.0.0.1",
    "KUBERNETES_SERVICE_PORT": "6443",
    "QUORATE_HOST_ROOT": "/nonexistent",
    "QUORATE_POD_DOMAIN": "db.invalid",
    "QUORATE_POD_NAME": "db-0",
    "QUORATE_POD_NAMESPACE": "apps",
    "QUORATE_POD_RELEASE": "db",
    "QUORATE_POD_SCHEME": "http",
    "QUORATE_POD_SERVER": "etcd",
    "QUORATE_POD_SETTINGS": "{}",
    "QUORATE_POD_UID": "1",
}


class Api(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if "/configmaps/" in self.path:
            self.respond({"metadata": METADATA, "data": {"bootstrap": "found", "record": RECORD.read_text()}})
        else:
            self.respond({"metadata": METADATA, "spec": {"replicas": 1}})

    def do_PUT(self) -> None:
        config_map = self.read_body()
        RECORD.write_text(config_map["data"]["record"])
        self.respond(config_map)

    def do_POST(self) -> None:
        self.respond(self.read_body())

    def read_body(self) -> Any:
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def respond(self, value: Any) -> None:
        body = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        pass


def keep_open(path: Path | str) -> str:
    """Returns another path to the file, which no later mount hides."""
    return f"/proc/{os.getpid()}/fd/{os.open(path, os.O_RDONLY)}"


def mount_files() -> None:
    sources = {DIRECTORY: keep_open(DIRECTORY), Path("/var/lib/etcd"): keep_open(DIRECTORY / "volume")}
    for path in ["/run", "/tmp", "/var/lib"]:
        subprocess.run(["mount", "-t", "tmpfs", "none", path], check=True)
    for target, source in sources.items():
        target.mkdir(parents=True, exist_ok=True)
        subprocess.run(["mount", "--no-canonicalize", "--bind", source, target], check=True)
    ACCOUNT.mkdir(parents=True)
    shutil.copy(DIRECTORY / "ca.pem", ACCOUNT / "ca.crt")
    (ACCOUNT / "token").write_text("unchecked")


def start_api() -> None:
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(DIRECTORY / "api.pem", DIRECTORY / "api.key")
    server = HTTPServer(("127.0.0.1", 6443), Api)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


program = keep_open(COMMAND[0])
mount_files()
start_api()
sys.exit(subprocess.call(COMMAND, executable=program, cwd="/tmp", env=os.environ | VARIABLES))
