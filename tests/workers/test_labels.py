"""One table of inputs and their right labels, for every entrance; and what else must be the same in all workers."""

import base64
import json
import os
import unicodedata
from collections import namedtuple
from urllib.parse import urlencode

import pytest

from harness.checks import equal
from harness.cluster import Cluster
from workers.scenario import BATCHING, numbered, tag_of

#: An input as JSON, the same as KEY=VALUE texts, and the labels that both give; None if both are refused.
Row = namedtuple("Row", "json texts labels")
NFC = "Pr\u00fcfung"
NFD = "Pru\u0308fung"
MOST = {f"sensor{number}": "x" * 56 for number in range(10, 42)}


def row(value, text):
    return Row(f'{{"v":{value}}}', [("v", text)], {"v": text})


ROWS = {
    "truth": row("true", "true"),
    "nothing": row("null", "null"),
    "whole": row("-7", "-7"),
    "fraction": row("0.25", "0.25"),
    "tiny": row("0.0000001", "0.0000001"),
    "round": Row('{"v":7.0}', [("v", "7.0")], {"v": "7"}),
    "digits": row('"007"', "007"),
    "capitals": row('"FAIL"', "FAIL"),
    "signs": row('"a b+c%20=&d"', "a b+c%20=&d"),
    "composed": row(f'"{NFC}"', NFC),
    "decomposed": Row(f'{{"v":"{NFD}"}}', [("v", NFD)], {"v": NFC}),
    "list": row('[1,"\u00fc",true]', '[1,"\u00fc",true]'),
    "nested": Row(f'{{"v":{{"mm":8,"{NFD}":1}}}}', [("v.mm", "8"), ("v.Pr_x00FC_fung", "1")], {"v.mm": "8", "v.Pr_x00FC_fung": "1"}),
    "repeated": Row('{"v":"a","v":"a"}', [("v", "a"), ("v", "a")], {"v": "a"}),
    "torn": Row('{"v":"a","v":"b"}', [("v", "a"), ("v", "b")], None),
    "most": Row(json.dumps(MOST), list(MOST.items()), MOST),
}
#: No dict has a key twice.
TYPED = {name: row for name, row in ROWS.items() if name != "torn"}


def check(cluster, inbox, rows):
    """Each image has the labels of its row, and a search for these finds it."""
    found = {tag_of(image["name"]): image["labels"] for image in cluster.images(inbox)}
    equal(sorted(found), sorted(name for name, row in rows.items() if row.labels))
    for name, labels in found.items():
        wanted = rows[name].labels
        own = {key: value for key, value in labels.items() if key not in ("input", "line")}
        equal({key: unicodedata.normalize("NFC", value).removesuffix(".0") for key, value in own.items()}, wanted)
        hits = json.loads(cluster.request("GET", f"inboxes/{inbox}/history", label=texts_of(wanted.items())))["images"]
        assert name in [tag_of(image["name"]) for image in hits], f"{name} is not found by {wanted}"


def texts_of(pairs):
    return [f"{key}={value}" for key, value in pairs]


def by_flag(cluster, file, row, inbox):
    return cluster.attempt("send", file, "--to", inbox, *(f"--label={text}" for text in texts_of(row.texts))).returncode == 0


def by_sidecar(cluster, file, row, inbox):
    file.with_suffix(".json").write_text(row.json)
    return cluster.attempt("send", file, "--to", inbox, "--sidecar", "json").returncode == 0


def by_path(cluster, file, row, inbox):
    """A path has room for the first two labels."""
    root = file.with_suffix(".tree")
    copy = root.joinpath(*(value for _, value in row.texts[:2]), file.name)
    copy.parent.mkdir(parents=True)
    copy.hardlink_to(file)
    pattern = "".join(f"{{{key}}}/" for key, _ in row.texts[:2]) + "*"
    others = [f"--label={text}" for text in texts_of(row.texts[2:])]
    return cluster.attempt("send", root, "-r", "--to", inbox, "--labels-from-path", pattern, *others).returncode == 0


def by_query(cluster, file, row, inbox):
    query = urlencode({"from": "camera", "to": inbox, "name": file.name, "label": texts_of(row.texts)}, doseq=True)
    return cluster.exchange("POST", f"/v1/images?{query}", b"image")[0] == 201


def by_form(cluster, file, row, inbox):
    fields = [(f'name="label.{key}"', value) for key, value in row.texts] + [(f'name="f"; filename="{file.name}"', "image")]
    body = "".join(f"--cut\r\nContent-Disposition: form-data; {head}\r\n\r\n{value}\r\n" for head, value in fields) + "--cut--"
    headers = [("Content-Type", "multipart/form-data; boundary=cut")]
    return cluster.exchange("POST", f"/v1/images?from=camera&to={inbox}", body.encode(), headers)[0] == 201


def by_s3(cluster, file, row, inbox):
    def word(text):
        return text if text.isascii() else f"=?UTF-8?B?{base64.b64encode(text.encode()).decode()}?="

    headers = [(f"x-amz-meta-{key}", word(value)) for key, value in row.texts]
    return cluster.exchange("PUT", f"/{inbox}/{file.name}", b"image", headers, port=7490)[0] == 200


def try_interface(cluster, folder, send, inbox, rows):
    cluster.request("PUT", f"inboxes/{inbox}")
    for name, row in rows.items():
        file = folder / f"{name}.jpg"
        if not file.exists():
            file.write_bytes(b"image")
            os.utime(file, (0, 0))
        equal((inbox, name, send(cluster, file, row, inbox)), (inbox, name, row.labels is not None))
    check(cluster, inbox, rows)


@pytest.mark.workers(["command"])
def test_equal_input_gives_equal_labels_at_every_interface(scenario):
    for send in [by_flag, by_sidecar, by_path, by_query, by_form]:
        try_interface(scenario.cluster, scenario.folder, send, f"{scenario.receiver}-{send.__name__[3:]}", ROWS)
    # S3 takes requests without signatures only if there are no keys. The names of its headers have no capitals.
    with Cluster(scenario.cluster.helio, scenario.folder / "plain", scenario.cluster.shape.pinned(keys=False, nodes=1)) as plain:
        try_interface(plain, scenario.folder, by_s3, "bucket", {name: row for name, row in ROWS.items() if name != "nested"})


@pytest.mark.workers(["python", "typescript"])
def test_equal_input_gives_equal_labels_in_a_send_and_a_filter(scenario):
    rows = scenario.folder / "rows"
    rows.mkdir()
    for name, row in TYPED.items():
        (rows / f"{name}.json").write_text(row.json)
    scenario.allow("--receive", scenario.receiver, "--send-to", scenario.receiver)
    prefix = scenario.folder.parent
    program = {"python": [prefix / "python/bin/python", prefix / "programs/labelling.py"], "typescript": ["node", prefix / "programs/labelling.mjs"]}
    sender = scenario.spawn([*program[scenario.kind], rows], ADDRESS=scenario.cluster.urls[0], SENDER=scenario.client, INBOX=scenario.receiver)
    equal(sender.exit_code(), 0)
    check(scenario.cluster, scenario.receiver, TYPED)


def test_equal_input_gives_equal_labels_in_a_result(scenario):
    printed = {**ROWS, "torn": ROWS["torn"]._replace(labels={"v": "b"})}  # A command's last value counts.
    flat = {name: row for name, row in TYPED.items() if name != "nested"}
    rows = {"command": printed, "rust": flat}.get(scenario.kind, TYPED)
    for name, row in rows.items():
        scenario.send(f"{name}.told", content=row.json.encode())
    if scenario.kind == "command":
        for name, row in ROWS.items():
            scenario.send(f"{name}2.told", content="\n".join(texts_of(row.texts)).encode())
        rows = {**rows, **{f"{name}2": row for name, row in printed.items()}}
    full = {"from": "camera", "to": scenario.pool, "name": "full.told.crops", "label": texts_of(MOST.items())}
    more = {key.upper(): value for key, value in MOST.items()}
    scenario.start()
    scenario.done(*rows)
    check(scenario.cluster, scenario.receiver, rows)

    # A sender's most labels leave room for as many of a worker, and for our own.
    scenario.send("bare.unlabel")
    scenario.cluster.request("POST", "images", json.dumps(more).encode(), **full)
    scenario.until("both", lambda: all(work["stage"] == "failed" for work in scenario.work().values()))
    *_, bare, _, crop, result = (image["labels"] for image in scenario.cluster.images(scenario.receiver))
    equal(list(bare), ["input"])
    equal(result, {**MOST, **more, "input": result["input"]})
    equal(crop, {**MOST, "kind": "crop", "input": result["input"], "output": "2", "output_of": scenario.pool})


def test_image_offers_the_same_to_every_worker(scenario):
    query = {"path": "a.facts", "modified": "2026-01-02T03:04:05Z", "content_type": "image/png", "label": "line=3"}
    receipt = json.loads(scenario.cluster.request("POST", "images", b"image", **{"from": "camera", "to": scenario.pool, **query}))
    [image] = scenario.cluster.images(scenario.pool)
    scenario.start()
    scenario.done("a")
    told = ["a.facts", "a.facts", "camera", "camera", "image/png", receipt["image"], 1, 5, image["checksum"], image["accepted_ms"]]
    equal(json.loads(scenario.cluster.request("GET", f"inboxes/{scenario.receiver}/1")), [*told, 1, 1767323045, {"line": "3"}])


@pytest.mark.workers(BATCHING)
def test_result_belongs_to_its_image_whatever_happens_to_the_list(scenario):
    ways = ["keyed", "shift", "pop", "sort"]
    padded = ["padshift", "padpop", "padsort", "rotate"]
    for way in {"rust": ["keyed"], "typescript": ways}.get(scenario.kind, ways + padded):
        tags = [way + tag for tag in numbered(4)]
        scenario.send(*tags)
        worker = scenario.start(batch=4, batch_wait_ms=500, taking=way)
        scenario.done(*tags)
        worker.stop()
        equal([scenario.attempts(tag) for tag in tags], [[1]] * 4)
    for image in scenario.cluster.images(scenario.receiver):
        equal(scenario.cluster.request("GET", f"inboxes/{scenario.receiver}/{image['place']}").decode(), f"seen {image['name']}")


@pytest.mark.workers(["command"])
def test_file_and_output_of_a_command_are_one_source_and_removing_takes_nested_labels(scenario):
    def work(script):
        query = {"from": "camera", "to": scenario.pool, "name": "a", "label": ["lens.mm=8", "lens=x", "lenses=2"]}
        scenario.cluster.request("POST", "images", b"image", **query)
        scenario.cluster.attempt("work", scenario.pool, "--pass-on", "--result-to", scenario.receiver, "--", "sh", "-c", script)

    scenario.rules(attempts=1)
    work('echo @remove=lens; echo v=1 >"$HELIO_RESULT_LABELS"')
    work('echo v=2; echo v=1 >"$HELIO_RESULT_LABELS"')
    first, second = (image["labels"] for image in scenario.cluster.images(scenario.receiver))
    equal(sorted(first), ["input", "lenses", "v"])
    equal(second["v"], "2")
