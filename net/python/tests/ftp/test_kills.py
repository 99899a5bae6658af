"""curl, lftp and ftplib upload while the server and the leader are killed."""

import collections
import contextlib
import ftplib
import itertools
import json
import os
import random
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.checks import TIMEOUT, until
from harness.cluster import Cluster
from images import shot
from server import PASSWORD, Server, put
from shape import chosen

ROUNDS = int(os.environ.get("FTP_ROUNDS", "4"))


def with_curl(server, name, file, has_tls, is_active):
    # curl 7.88 fails by itself if it has both.
    flags = ["--ssl-reqd", "--cacert", "tls.crt"] if has_tls else ["--ftp-port", "-"] * is_active
    target = f"ftp://{server.host}:2121/day/{name}"
    command = ["curl", "-qsS", "--noproxy", "*", "--ftp-create-dirs", "-u", f"curl:{PASSWORD}", "-T", file, *flags, target]
    ended = subprocess.run(command, cwd=server.folder, capture_output=True, timeout=TIMEOUT)
    return 226 if ended.returncode == 0 else 451 if b"got 451" in ended.stderr else 0


def with_lftp(server, name, file, has_tls, is_active):
    script = f"""set net:max-retries 1; set ftp:passive-mode {not is_active}; set ftp:ssl-allow {has_tls}
        set ftp:ssl-protect-data yes; set ssl:ca-file tls.crt; set ftp:use-site-utime no; set ftp:use-site-utime2 no
        open --user lftp --password '{PASSWORD}' -p 2121 {server.host}; debug 5; put {file} -o day/{name}"""
    environment = {**server.environment, "LC_ALL": "C.UTF-8"}
    command = ["lftp", "--norc", "-c", script]
    said = subprocess.run(command, cwd=server.folder, env=environment, capture_output=True, timeout=TIMEOUT).stderr
    return 226 if b"<--- 226" in said else 451 if b"<--- 451" in said else 0


def with_ftplib(server, name, file, has_tls, is_active):
    context = ssl.create_default_context(cafile=server.folder / "tls.crt")
    session = ftplib.FTP_TLS(context=context) if has_tls else ftplib.FTP()
    with contextlib.closing(session), contextlib.suppress(*ftplib.all_errors):
        session.connect(server.host, 2121, TIMEOUT)
        session.login("ftplib", PASSWORD)
        session.set_pasv(not is_active)
        if has_tls:
            session.prot_p()
        return put(session, f"day/{name}", file.read_bytes())
    return 0


CLIENTS = {"curl": with_curl, "lftp": with_lftp, "ftplib": with_ftplib}


def film(server, camera, stop, confirmed):
    """Repeats each whole image until it is confirmed. Returns how often the answer for each was lost."""
    draws = random.Random(camera)
    lost = collections.Counter()
    file = server.folder / f"{camera}.upload"
    for number in itertools.count():
        if stop.is_set():
            return lost
        image = shot(f"{camera}{number}", draws.choice(["BMP", "JPEG", "TIFF", "PNG"]), (400, 300))
        mode = (draws.random() < 0.5, draws.random() < 0.3)
        if number % 5 == 4:
            file.write_bytes(image[: draws.randrange(1, len(image))])
            assert CLIENTS[camera](server, "current", file, *mode) != 226
        file.write_bytes(image)
        deadline = time.monotonic() + TIMEOUT
        while (code := CLIENTS[camera](server, "current", file, *mode)) != 226:
            lost[image] += code != 451
            assert time.monotonic() < deadline, f"{camera} with {mode} gets {code}"
            time.sleep(0.1)
        confirmed.append(image)


@pytest.mark.slow
@pytest.mark.parametrize("spool", ["no", "yes"])
def test_confirmed_uploads_arrive_whole_and_in_order(helio, tmp_path, spool):
    shape = chosen().pinned(keys=True, nodes=3, cores=2)
    stop = threading.Event()
    confirmed = {camera: [] for camera in CLIENTS}

    def await_progress():
        before = {camera: len(images) for camera, images in confirmed.items()}
        until("uploads", lambda: all(len(confirmed[camera]) >= count + 4 for camera, count in before.items()))

    with Cluster(helio, tmp_path / "cluster", shape) as cluster, Server(cluster, tmp_path) as server:
        server.start(cameras=CLIENTS, spool=spool, timeout="2s", nodes=",".join(cluster.urls), **server.certificate())
        with ThreadPoolExecutor() as threads, contextlib.ExitStack() as ending:
            ending.callback(stop.set)
            films = {camera: threads.submit(film, server, camera, stop, confirmed[camera]) for camera in CLIENTS}
            for _ in range(ROUNDS):
                for _ in range(3):
                    await_progress()
                    server.restart()
                leader = json.loads(cluster.request("GET", "cluster"))["leader"]
                cluster.nodes[leader].kill()
                await_progress()
                cluster.start_node(leader)
                until("the node is back", lambda leader=leader: cluster.is_ready(leader))
        until("empty spools", lambda: not list(tmp_path.glob("state/*/spool/waiting/*")))
        senders = [image["from"] for image in cluster.images(server.inbox)]
        arrived = server.arrived()
        for camera, filmed in films.items():
            lost = filmed.result()
            own = [data for sender, (_, data) in zip(senders, arrived) if sender == camera]
            groups = [(data, len(list(same))) for data, same in itertools.groupby(own)]
            assert [data for data, _ in groups] == confirmed[camera], camera
            assert all(count <= 1 + lost[data] for data, count in groups), camera
            print(f"{camera}: {len(groups)} confirmed, {len(own) - len(groups)} twice, {sum(lost.values())} without an answer")
        assert {path for path, _ in arrived} == {"day/current"} and "Traceback" not in server.log()
