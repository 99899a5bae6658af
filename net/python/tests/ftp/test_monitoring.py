"""The check at the start, the metrics, and the probe."""

import re
import time

import pytest
from harness.checks import ROOT, until
from images import shot
from server import HASH, put

BMP = shot(1, "BMP")


def probe(server):
    ended = server.run("--config=ftp.conf", "--probe")
    return ended.returncode, ended.stderr


@pytest.mark.parametrize("mistake", ["receiver", "right", "sender", "key", "sealed"])
def test_server_does_not_start_if_the_cluster_refuses_every_camera(server, mistake):
    to = {"receiver": "nobody", "right": f"x{server.inbox}", "sealed": f"{server.inbox}-vault"}.get(mistake, server.inbox)
    if mistake in ("right", "sealed"):
        server.cluster.run("register", to, *(["--seal", "--seal-key", server.folder / "seal"] if mistake == "sealed" else []))
    if mistake == "sender":
        server.cluster.run("keys", "client", f"own{to}", "--send-as=other", f"--send-to={to}", "--out", server.folder / "own.pem")
    if mistake == "key":
        server.cluster.run("keys", "revoke", server.inbox)
    camera = f"[camera gate]\npassword = {HASH}\nto = {to}\n"
    server.configure(cameras=[], more=camera, spool="yes", key_file="own.pem" if mistake == "sender" else "key.pem")
    ended = server.run("--config=ftp.conf")
    assert ended.returncode == 1 and "the cluster refuses [camera gate]" in ended.stderr and "Traceback" not in ended.stderr


def test_cluster_that_does_not_answer_is_checked_later(server):
    late = f"{server.inbox}-late"
    server.lines[0].state = "cut"
    server.start(more=f"  {late}\n")
    assert "checked later" in server.log() and "gate, dock" in probe(server)[1]
    server.lines[0].mend()
    until("the probe names only one", lambda: "images of dock:" in probe(server)[1])
    server.cluster.run("register", late)
    until("the probe passes", lambda: probe(server) == (0, ""))
    assert "the cluster refuses [camera dock]" in server.log() and server.arrived() == []
    server.process.stop()
    assert "does not answer at" in probe(server)[1]


def test_metrics_show_uploads_refusals_and_a_spool_that_waits(server):
    camera = server.start(spool="yes").login()
    assert probe(server) == (0, "")
    server.lines[0].state = "cut"
    began = int(time.time()) - 1
    assert [put(camera, "a.bmp", data) for data in (BMP, BMP, BMP[:99])] == [226, 226, 451]
    until("it is held up", lambda: server.metric("held_up"))
    assert [server.metric(name) for name in ("uploads_total", "spool_files", "spool_bytes")] == [2, 2, 16384]
    assert server.metric("refusals_total", reason="truncated") == 1 and server.metric("uploads_total", "dock") == 0
    assert began <= server.metric("spool_oldest_timestamp_seconds") <= time.time() and probe(server)[0] == 1
    server.lines[0].mend()
    until("it is sent", lambda: server.metric("spool_files") == server.metric("spool_oldest_timestamp_seconds") == 0)
    assert probe(server) == (0, "")

    server.cluster.run("unregister", server.inbox, "--yes")
    assert put(camera, "b.bmp", BMP) == 226
    until("the probe fails", lambda: "refused confirmed images of gate" in probe(server)[1])
    written = set(re.findall(r"heliograph_ftp_\w+", (server.folder / "state/metrics.prom").read_text()))
    used = set(re.findall(r"heliograph_ftp_\w+", (ROOT / "docs/alerts.yml").read_text()))
    assert used and used <= written
