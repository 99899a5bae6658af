"""Upgrades a node of a release, and checks that no request and no module loses a path or a label on the way.

The node has keys and three cores, in any run. One node is enough for what requests say across versions; tests/compat/upgrade upgrades
whole clusters.
"""

import base64
import contextlib
import json
import os
import subprocess
import shutil
import sys
import urllib.error
import urllib.request

import pytest

from harness.checks import ROOT, TIMEOUT, until
from harness.cluster import Cluster, token_of
from harness.process import Process
from harness.requirements import require_release, require_typescript
from shape import Shape

RELEASES = subprocess.check_output([ROOT / "tests/compat/released"], text=True).split()
#: The ports of the node's own gateway, and of a separate one.
NODE, GATEWAY = 7480, 7481
USERS = [[sys.executable, "-B", ROOT / "net/python/tests/client/programs/user.py"], ["node", "user.mjs"]]
SHAPE = Shape(cores=3, keys=True, drives=1, history=True, nodes=1)
LABELS = {"labels": {"line": "3"}}


def url_of(cluster, port):
    return f"http://{cluster.hosts[0]}:{port}"


def ask(cluster, port, method, path, headers=None, body=None):
    headers = cluster.headers | (headers or {})
    try:
        answer = urllib.request.urlopen(urllib.request.Request(url_of(cluster, port) + path, body, headers, method=method), timeout=TIMEOUT)
    except urllib.error.HTTPError as refusal:
        answer = refusal
    with answer:
        return answer.status, answer.headers, answer.read()


@contextlib.contextmanager
def gateway(cluster, program):
    until("the node", cluster.is_ready)
    process = Process([program, "gateway", f"--http={cluster.hosts[0]}:{GATEWAY}"], cluster.folder / "gateway.log", cluster.environment | cluster.admin)
    try:
        until("the gateway", lambda: cluster.is_ready(port=GATEWAY))
        yield
    finally:
        process.kill()


def use(cluster, user, port, do, **job):
    job = {"do": do, "addresses": [url_of(cluster, port)], "name": "gallery", "path": "cat.png", "key_file": None, "patience": 0, **job}
    job["token"] = token_of(cluster.folder / "tester.pem")
    return json.loads(subprocess.run([*user, json.dumps(job)], stdout=subprocess.PIPE, check=True, timeout=3 * TIMEOUT).stdout)


def send_plainly(cluster, port, key):
    """A body and an upload with only a name and a type. Returns the notes."""
    headers = {"Content-Type": "image/png", "Idempotency-Key": key, "Content-Disposition": "attachment; filename=a.png"}
    sent = ask(cluster, port, "POST", "/v1/images?from=a&to=gallery", headers, b"abc")
    pairs = {"from": "a", "to": "gallery", "key": f"tus-{key}", "filename": "a.png", "relativePath": "b/a.png", "checksum": "md5"}
    metadata = ",".join(f"{name} {base64.b64encode(text.encode()).decode()}" for name, text in pairs.items())
    created = ask(cluster, port, "POST", "/v1/uploads", {"Tus-Resumable": "1.0.0", "Upload-Length": "3", "Upload-Metadata": metadata})
    headers = {"Tus-Resumable": "1.0.0", "Upload-Offset": "0", "Content-Type": "application/offset+octet-stream"}
    ended = ask(cluster, port, "PATCH", created[1]["Location"], headers, b"abc")
    assert (sent[0], ended[0]) == (201, 204), (sent, ended)
    return [" ".join(answer[1].get_all("Heliograph-Note", [])) for answer in (sent, ended)]


def waiting(cluster):
    return json.loads(ask(cluster, NODE, "GET", "/v1/inboxes/gallery")[2])["waiting"]


def send_with_details(cluster):
    """Each module sends one image through each address, with a path and a key that it has always used."""
    paths = []
    for number, user in enumerate(USERS):
        for name, port in ("node", NODE), ("gateway", GATEWAY):
            path = f"{number}/{name}/cat.png"
            facts = use(cluster, user, port, "send", details={"path": path, "modified": 1, **LABELS}, key=path)
            assert "result" in facts and not facts["result"].get("notes"), facts
            paths.append(path)
    return paths


def check_kept(cluster):
    """Before and after the upgrade. Nothing arrives twice."""
    assert send_plainly(cluster, NODE, "node") == send_plainly(cluster, GATEWAY, "gateway")
    paths = send_with_details(cluster)
    assert waiting(cluster) == 8
    for user in USERS:
        for port in NODE, GATEWAY:
            images = use(cluster, user, port, "waiting")["result"]
            assert [image["path"] for image in images] == [None, "b/a.png"] * 2 + paths, images
            images = use(cluster, user, port, "waiting", **LABELS)["result"]
            found = [(image["path"], image["modified"], image["labels"]) for image in images]
            assert found == [(path, 1, LABELS["labels"]) for path in paths], images


def check_backlog(cluster):
    """Each module drains an inbox through each address."""
    images = [os.urandom(1000 + number) for number in range(40)]
    ask(cluster, NODE, "PUT", "/v1/inboxes/backlog")
    for user in USERS:
        for port in NODE, GATEWAY:
            for data in images:
                assert ask(cluster, NODE, "POST", "/v1/images?from=a&to=backlog", {"Content-Type": "image/png"}, data)[0] == 201
            assert use(cluster, user, port, "drain", name="backlog") == {"result": [data.hex() for data in images]}


def check_outputs(cluster):
    """Each module sends the outputs of a job through each address."""
    lengths = list(range(1, 21))
    made = [*(f"{length:02x}" * length for length in lengths), b"end".hex()]
    for name in "pools/frames", "inboxes/crops":
        ask(cluster, NODE, "PUT", f"/v1/{name}")
    for user in USERS:
        for port in NODE, GATEWAY:
            assert ask(cluster, NODE, "POST", "/v1/images?from=a&to=frames", {"Content-Type": "image/png"}, json.dumps(lengths).encode())[0] == 201
            assert use(cluster, user, port, "work_crops", name="frames", to="crops") == {"result": 1}
            assert use(cluster, user, port, "drain", name="crops") == {"result": made}


@pytest.mark.parametrize("release", RELEASES)
def test_upgrade_loses_no_path_and_no_label(release, helio, folder, monkeypatch):
    released = require_release(release)
    require_typescript(folder)
    shutil.copy(ROOT / "net/typescript/tests/user.mjs", folder)
    (folder / "cat.png").write_bytes(os.urandom(300_000))
    monkeypatch.chdir(folder)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(folder))
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "net/python"))
    monkeypatch.delenv("HELIO_KEY", raising=False)
    with Cluster(released, folder / "cluster", SHAPE, "--http={host}:7480") as cluster:
        with gateway(cluster, helio):
            ask(cluster, NODE, "PUT", "/v1/inboxes/gallery")
            check_kept(cluster)
            check_backlog(cluster)
            check_outputs(cluster)
        cluster.stop([1])
        cluster.helio = helio
        cluster.start()
        with gateway(cluster, released):
            cluster.run("cluster", "upgraded")
            check_kept(cluster)
            check_backlog(cluster)
            check_outputs(cluster)
