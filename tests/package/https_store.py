"""Runs a command beside an HTTPS endpoint on loopback that answers `NoSuchBucket`: that answer shows that TLS works.

https_store.py COMMAND...

The command gets the endpoint in its AWS_* variables, and the self-signed certificate in ./store.crt.
"""

import os
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


class Store(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = b"<Error><Code>NoSuchBucket</Code></Error>"
        self.send_response_only(404)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def main(command: list[str]) -> int:
    if not Path("store.crt").exists():
        request = """openssl req -x509 -newkey rsa:2048 -nodes -keyout store.key -out store.crt -subj /CN=store
            -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"""
        subprocess.run(request.split(), check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("store.crt", "store.key")
    server = HTTPServer(("127.0.0.1", 0), Store)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    environment = {name: value for name, value in os.environ.items() if name in ("PATH", "HOME") or name.startswith("CONTAINERS_")}
    environment |= {
        "AWS_ENDPOINT_URL": f"https://127.0.0.1:{server.server_port}",
        "AWS_ACCESS_KEY_ID": "id",
        "AWS_SECRET_ACCESS_KEY": "secret",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    return subprocess.call(command, env=environment, stderr=subprocess.STDOUT)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
