"""Upgrades a node of a release, and checks that no request and no module loses a path or a label on the way.

    released.py HELIO RELEASED FOLDER

FOLDER has user.mjs, and the TypeScript module beside it. This program needs the Python module.

The node has keys and three cores, in any run. One node is enough for what requests say across versions; tests/compat/upgrade upgrades
whole clusters.
"""

import base64
import contextlib
import json
import os
import random
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))
from harness.checks import ROOT, until, workspace  # noqa: E402
from harness.cluster import Cluster, token_of  # noqa: E402
from harness.process import Process  # noqa: E402
from shape import Shape  # noqa: E402

helio, released, folder = sys.argv[1:]
ip = f"127.253.{random.randrange(2, 250)}.{random.randrange(2, 250)}"  # Of this run alone.
NODE, GATEWAY = f"http://{ip}:7480", f"http://{ip}:7481"
USERS = [[sys.executable, ROOT / "net/python/tests/client/programs/user.py"], ["node", Path(folder, "user.mjs")]]
SHAPE = Shape(cores=3, keys=True, drives=1, history=True, nodes=1)
LABELS = {"labels": {"line": "3"}}


def ask(address, method, path, headers=None, body=None):
    headers = cluster.headers | (headers or {})
    try:
        answer = urllib.request.urlopen(urllib.request.Request(address + path, body, headers, method=method), timeout=60)
    except urllib.error.HTTPError as refusal:
        answer = refusal
    with answer:
        return answer.status, answer.headers, answer.read()


@contextlib.contextmanager
def gateway(program):
    until("the node", cluster.is_ready, 60)
    process = Process([program, "gateway", f"--http={ip}:7481"], Path("gateway.log"), cluster.environment | cluster.admin)
    try:
        until("the gateway", lambda: cluster.is_ready(port=7481), 60)
        yield
    finally:
        process.kill()


def use(user, addresses, do, **job):
    job = {"do": do, "addresses": addresses, "name": "gallery", "path": "cat.png", "key_file": None, "patience": 0, **job}
    job["token"] = token_of(cluster.folder / "tester.pem")
    return json.loads(subprocess.run([*user, json.dumps(job)], stdout=subprocess.PIPE, check=True).stdout)


def send_plainly(address, key):
    """A body and an upload with only a name and a type. Returns the notes."""
    headers = {"Content-Type": "image/png", "Idempotency-Key": key, "Content-Disposition": "attachment; filename=a.png"}
    sent = ask(address, "POST", "/v1/images?from=a&to=gallery", headers, b"abc")
    pairs = {"from": "a", "to": "gallery", "key": f"tus-{key}", "filename": "a.png", "relativePath": "b/a.png", "checksum": "md5"}
    metadata = ",".join(f"{name} {base64.b64encode(text.encode()).decode()}" for name, text in pairs.items())
    created = ask(address, "POST", "/v1/uploads", {"Tus-Resumable": "1.0.0", "Upload-Length": "3", "Upload-Metadata": metadata})
    headers = {"Tus-Resumable": "1.0.0", "Upload-Offset": "0", "Content-Type": "application/offset+octet-stream"}
    ended = ask(address, "PATCH", created[1]["Location"], headers, b"abc")
    assert (sent[0], ended[0]) == (201, 204), (sent, ended)
    return [" ".join(answer[1].get_all("Heliograph-Note", [])) for answer in (sent, ended)]


def waiting():
    return json.loads(ask(NODE, "GET", "/v1/inboxes/gallery")[2])["waiting"]


def send_with_details():
    """Each module sends one image through each address, with a path and a key that it has always used."""
    paths = []
    for number, user in enumerate(USERS):
        for name, address in ("node", NODE), ("gateway", GATEWAY):
            path = f"{number}/{name}/cat.png"
            facts = use(user, [address], "send", details={"path": path, "modified": 1, **LABELS}, key=path)
            assert "result" in facts and not facts["result"].get("notes"), facts
            paths.append(path)
    return paths


def check_kept():
    """Before and after the upgrade. Nothing arrives twice."""
    assert send_plainly(NODE, "node") == send_plainly(GATEWAY, "gateway")
    paths = send_with_details()
    assert waiting() == 8
    for user in USERS:
        for address in NODE, GATEWAY:
            images = use(user, [address], "waiting")["result"]
            assert [image["path"] for image in images] == [None, "b/a.png"] * 2 + paths, images
            images = use(user, [address], "waiting", **LABELS)["result"]
            found = [(image["path"], image["modified"], image["labels"]) for image in images]
            assert found == [(path, 1, LABELS["labels"]) for path in paths], images


def check_backlog():
    """Each module drains an inbox through each address."""
    pictures = [os.urandom(1000 + number) for number in range(40)]
    ask(NODE, "PUT", "/v1/inboxes/backlog")
    for user in USERS:
        for address in NODE, GATEWAY:
            for data in pictures:
                assert ask(NODE, "POST", "/v1/images?from=a&to=backlog", {"Content-Type": "image/png"}, data)[0] == 201
            assert use(user, [address], "drain", name="backlog") == {"result": [data.hex() for data in pictures]}


with workspace("released") as site, Cluster(released, site / "cluster", SHAPE, "--http={host}:7480", [ip]) as cluster:
    os.chdir(cluster.folder)
    os.environ["XDG_CONFIG_HOME"] = str(site)
    Path("cat.png").write_bytes(os.urandom(300_000))
    with gateway(helio):
        ask(NODE, "PUT", "/v1/inboxes/gallery")
        check_kept()
        check_backlog()
    cluster.stop([1])
    cluster.helio = helio
    cluster.start()
    with gateway(released):
        cluster.run("cluster", "upgraded")
        check_kept()
        check_backlog()
