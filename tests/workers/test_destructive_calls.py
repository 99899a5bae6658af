"""Every destructive call, with input that it could ignore or misread. Each must be refused, and change nothing.

`gallery` retains place 1, and 2 and 3 wait. The pool `detect` has the same three images, and place 1 is leased.
The console makes the requests `ack`, `done`, `undo` and `DELETE` of a pool's image, and takes no typed input for them.
"""

import json
import re
import shlex
from collections.abc import Iterator
from string import Template

import pytest

from harness.checks import equal
from harness.cluster import Cluster
from workers.scenario import MODULES, Scenario

#: A call, and a pattern for its refusal. A request is "METHOD TARGET | BODY | HEADER: VALUE".
Row = tuple[str, str]

#: These succeed, in this order. `spoiled` makes rows of them.
REQUESTS = [
    'POST /v1/inboxes/gallery/ack?proof=$proof&inbox=$gallery | {"upto": 2}',
    "POST /v1/pools/detect/images/1/done?inbox=$detect",
    "POST /v1/pools/detect/batch/done?inbox=$detect&places=1",
    "POST /v1/pools/detect/images/1/undo?reviewer=anonymous&inbox=$detect",
    "DELETE /v1/pools/detect/images/2?inbox=$detect",
    "DELETE /v1/images/$image?record=$record",
    "DELETE /v1/inboxes/gallery/history/1?inbox=$gallery",
    "DELETE /v1/inboxes/gallery/history?inbox=$gallery&upto=1",
    "POST /v1/inboxes/gallery/drop?inbox=$gallery&upto=2",
    "POST /v1/erase?path=*png&at_most=3",
    "PUT /v1/inboxes/gallery/retention?for_ms=0",
    "DELETE /v1/inboxes/gallery/retention?inbox=$gallery",
    "PUT /v1/retention?for_ms=0",
    "PUT /v1/inboxes/gallery/rules?keep_for_ms=1000",
    "PUT /v1/pools/detect?drops_oldest=true&max_images=1",
]
#: The other routes that change something. They add images, trade one for its result, or leave all as they are.
HARMLESS = [
    r"POST /v1/(batch/)?images(/described|/after/\{image})?",
    r"\w+ /v1/(uploads|sign-in).*",
    r"PUT /v1/inboxes/\{name}",
    r"POST /v1/inboxes/\{name}/(claim|replay|standby)",
    r"(PUT|POST) /v1/pools/\{name}/leases/\{lease}(/renew|/back)?",
    r"POST /v1/pools/.*/(retry|results?|forward|outputs(/\{number})?)(/described)?",
]
OTHER_PROOF = "proof=3.0123456789abcdef"
FILTERS = (
    "since",
    "until",
    "modified-since",
    "modified-until",
    "sender",
    "origin",
    "path",
    "label",
    "content-type",
    "state",
)


def spoiled(request: str) -> Iterator[Row]:
    line, _, body = request.partition(" | ")
    head, _, value = line.rpartition("=")
    name = re.split("[?&]", head)[-1]
    yield f"{line}&dryrun=true | {body}", "dryrun"
    yield f"{line}&{name}={value} | {body}", "duplicate"
    yield f'{line} | {{"upto": 2, "dry_run": true}}', "body"
    yield f"{line} | label=customer%3Dacme", "body"
    yield f'{line} | {body} | If-Match: "other"', "(?i)if-match|ETag"
    for wrong in ("", "-1", "1.5", "true", "NaN", "6m"):
        yield f"{head}={wrong} | {body}", name
    if "inbox=" in line and not re.search("batch|retention", line):
        yield f"{line.replace('proof=$proof&', '')}&{OTHER_PROOF} | {body}", "not for place"


TABLE: dict[str, list[Row]] = {
    "http": [
        *(row for request in REQUESTS for row in spoiled(request)),
        *(
            (f'POST /v1/inboxes/gallery/ack | {{"upto": {wrong}}}', "upto")
            for wrong in ("true", -1, 2.5, "null", '1, "upto": 3')
        ),
        *((f"POST /v1/erase?label=day=1&{name.replace('-', '_')}=", '""|path') for name in (*FILTERS, "name")),
        *(
            (f"POST /v1/pools/detect/images/1/undo?inbox=$detect&reviewer={wrong}", why)
            for wrong, why in (("", "reviewer"), ("anna&result=", "result"), ("anna&result=7", "result"))
        ),
        ('POST /v1/inboxes/gallery/ack?inbox=$gallery | {"upto": 2}', "`ack` link"),
        ("POST /v1/erase?derived=true", "needs a filter"),
        ("POST /v1/erase?path=*png&dry_run", "dry_run"),
        ("POST /v1/erase?label=day=2&label=day=1", "day"),
        ("POST /v1/erase?since=2026", "zone"),
        ("POST /v1/erase?until=6m", "zone"),
        ("POST /v1/erase?path=*png&at_most=2", "namely 3"),
        ("POST /v1/erase?state=waiting&at_most=0", "namely 2"),
    ],
    "s3": [
        ("DELETE /detect/2.png?tagging", "tagging"),
        ("DELETE /detect/2.png?versionId=7", "versionId"),
        ("DELETE /detect/2.png?x-amz-if-match-size=1", "if-match-size"),
        ("DELETE /detect/2.png | dry_run=true", "body|bytes"),
        ("DELETE /detect/2.png |  | If-Match: ", "Precondition"),
        ("DELETE /detect/2.png |  | If-None-Match: *", "if-none-match"),
        ("DELETE /detect/2.png |  | If-Unmodified-Since: Sat, 01 Jan 2000 00:00:00 GMT", "if-unmodified-since"),
        ('POST /detect?delete | <Delete><Object><Key>2.png</Key></Object></Delete> | If-Match: "other"', "if-match"),
        ("POST /detect?delete | <Delete><Object><Key>2.png</Key><Etag>other</Etag></Object></Delete>", "unknown"),
        ("POST /detect?delete | <Delete><DryRun>true</DryRun><Object><Key>2.png</Key></Object></Delete>", "unknown"),
    ],
    "command": [  # Each gets --yes.
        *((f"erase gallery --label day=1 --{name} ''", name) for name in (*FILTERS, "place", "at-most")),
        *((f"erase gallery --path *png --at-most={wrong}", "at-most") for wrong in (-1, 3.5, "true")),
        ("erase --everywhere --path *png --at-most 2", "namely 3"),
        ("erase 2.png --at-most 0", "namely 1"),
        ("erase --everywhere", "needs a filter"),
        ("erase gallery --until 6M", "months"),
        ("erase gallery --modified-until '6M ago'", "months"),
        ("erase gallery --until 2026010100", "date with an hour"),
        ("erase gallery --since 2026", "plain number"),
        ("erase gallery --path 1.png --path *png", "multiple times"),
        ("erase gallery --label day=2 --label day=1", "day"),
        ("erase gallery 2 --path *png", "--place"),
        ("erase 2", "plain number"),
        ("erase /v1/inboxes/gallery/2?inbox=$detect", "another inbox"),
        *(
            (f"{drop} gallery {wrong}", "value|unexpected")
            for drop in ("drop", "link drop")
            for wrong in (-1, 2.5, "2-3", "2 3", "3 --only=")
        ),
        *(
            (f"{words} --dry-run", "--dry-run")
            for words in ("drop gallery 3", "unregister gallery", "register gallery --ttl 1s")
        ),
        *(
            (f"{words} --retain-for={wrong}", "retain-for")
            for words in ("register gallery", "cluster set")
            for wrong in (7, "6M", -1, "nan", "")
        ),
        *(
            (f"register gallery --{name}={wrong}", name)
            for name in ("max-images", "max-bytes", "retain-bytes")
            for wrong in ("1.000", -1, "")
        ),
        *((f"register gallery --ttl={wrong}", "ttl") for wrong in ("6mo", -1, "nan", "")),
        ("register gallery --retain-for 7d --retain-bytes 0", "contradict"),
    ],
    "python": [
        *(
            (f"erase_matching(since={wrong})", "since|NaN")
            for wrong in (2026, 20261226, -3600, True, False, "float('nan')", "'6m'")
        ),
        *(
            (f"erase_matching(path='*png', at_most={wrong})", "whole number")
            for wrong in (True, 3.5, -1, "float('nan')", "''")
        ),
        *(
            (f"erase_matching(path='*png', {name}='')", f'{name}|""')
            for name in ("labels", "label", "sent_by", "receiver", "dry_run")
        ),
        ("erase_matching(path='*png', at_most=2)", "namely 3"),
        ("erase_matching(path='*png', sent_by=None)", "`sent_by`.*leave it out"),
        ("erase_matching(path='*png', receiver=None)", "`receiver`.*leave it out"),
        ("erase_matching(path='*png', labels={})", "`labels`.*leave it out"),
        ("erase_matching(path='*png', at_most=0)", "namely 3"),
        ("erase_matching(path='*png', derived='false')", "derived"),
        ("erase_matching(path='*png', state=[])", "state"),
        ("erase_matching(until=1_700_000_000_000)", "milliseconds"),
        ("erase_matching(labels=None)", "give it a value"),
        ("erase_matching()", "needs a filter"),
        *((f"{call}(image, dry_run=True)", "dry_run") for call in ("erase", "delete", "acknowledge")),
        *((f"{call}(upto=image, dry_run=True)", "dry_run") for call in ("delete_waiting", "delete_retained")),
        *((f"{call}(upto=3)", "takes an image") for call in ("delete_waiting", "delete_retained")),
        *((f"{call}('detect', dry_run=True)", "dry_run") for call in ("retain", "reset_retention", "register_pool")),
        *(
            (f"{call}('detect', max_bytes={wrong})", "bytes")
            for call in ("retain", "register_pool")
            for wrong in (True, False, 1.5, -1)
        ),
        ("retain('gallery', time=7)", "timedelta"),
        ("retain('gallery', time=timedelta(days=-7))", "for_ms"),
        ("retain_by_default(7)", "timedelta"),
    ],
    "typescript": [
        *(
            (f"eraseMatching({{ since: {wrong} }})", "since|Invalid")
            for wrong in (2026, "null", "new Date(1.8e9)", "new Date(NaN)")
        ),
        *(
            (f"eraseMatching({{ path: '*png', atMost: {wrong} }})", "whole number")
            for wrong in ("true", 3.5, -1, "NaN", "null")
        ),
        *(
            (f"eraseMatching({{ path: '*png', labels: {wrong} }})", "labels")
            for wrong in ("''", 7, "new URLSearchParams('day=2')")
        ),
        ("eraseMatching({ path: '*png', atMost: 2 })", "namely 3"),
        ("eraseMatching({ path: '*png', sentBy: undefined })", "`sentBy`.*leave it out"),
        ("eraseMatching({ path: '*png', receiver: undefined })", "`receiver`.*leave it out"),
        ("eraseMatching({ path: '*png', labels: {} })", "`labels`.*leave it out"),
        ("eraseMatching({ path: '*png', atMost: 0 })", "namely 3"),
        ("eraseMatching({ path: '*png', dry_run: true })", "dry_run"),
        ("eraseMatching({ path: '*png', dryRun: 1 })", "dry_run"),
        ("eraseMatching({ path: '*png' }, { dryRun: true })", "dryRun"),
        *((f"{call}(image, {{ dryRun: true }})", "dryRun") for call in ("erase", "delete", "acknowledge")),
        *((f"{call}({{ upto: image, dryRun: true }})", "dryRun") for call in ("deleteWaiting", "deleteRetained")),
        *(
            (f"{call}('detect', {{ dryRun: true, maxBytes: 1 }})", "dry")
            for call in ("retain", "resetRetention", "registerPool")
        ),
        *(
            (f"{call}('detect', {{ maxBytes: {wrong} }})", "bytes")
            for call in ("retain", "registerPool")
            for wrong in ("null", "NaN", 1.5)
        ),
        ("retainByDefault({ forMs: 0, receiver: 'detect' })", "receiver"),
    ],
}


def fill(cluster: Cluster) -> dict[str, object]:
    """Returns what the rows name with $."""
    cluster.request("PUT", "inboxes/gallery")
    cluster.request("PUT", "inboxes/gallery/retention", for_ms=3_600_000)
    cluster.request("PUT", "pools/detect", lease_ms=3_600_000)
    for place in (1, 2, 3):
        receipt = cluster.request(
            "POST", "images", b"cat", **{"from": "camera"}, to="gallery,detect", name=f"{place}.png", label="day=1"
        )
    first, second, _ = (image["proof"] for image in cluster.page("gallery")["images"])
    cluster.request("POST", "inboxes/gallery/ack", proof=first)
    cluster.request("PUT", f"pools/detect/leases/{1:016x}", place=1)
    inboxes = {name: cluster.page(name)["inbox"] for name in ("gallery", "detect")}
    return {**json.loads(receipt), **inboxes, "proof": second}


def state_of(cluster: Cluster) -> object:
    """Where each image is, and the audit trail, which has each change of a limit."""
    images = json.loads(cluster.request("GET", "history"))["images"]
    places = [(at["name"], at["place"], at["state"]) for image in images for at in image["receivers"]]
    return places, json.loads(cluster.request("GET", "audit"))["events"]


def refusal_of(cluster: Cluster, entrance: str, call: str) -> str:
    """Empty if it succeeds."""
    if entrance == "command":
        ended = cluster.attempt(*shlex.split(call), "--yes")
        return ended.stderr if ended.returncode else ""
    line, body, *headers = call.split(" | ") if " | " in call else (call, "")
    port = 7490 if entrance == "s3" else 7480
    status, answer = cluster.exchange(*line.split(), body.encode(), [header.split(": ") for header in headers], port)
    if status < 300:
        return ""
    return answer.decode() if entrance == "s3" else json.loads(answer)["detail"]


def refusals_of(scenario: Scenario, cluster: Cluster, entrance: str, calls: list[str]) -> list[str]:
    if entrance not in MODULES:
        return [refusal_of(cluster, entrance, call) for call in calls]
    prefix = scenario.folder.parent
    python = [prefix / "python/bin/python", prefix / "programs/destroying.py", entrance]
    program = ["node", prefix / "programs/destroying.mjs"] if entrance == "typescript" else python
    process = scenario.spawn([*program, *calls], ADDRESS=cluster.urls[0], HELIO_KEY="")
    equal(process.exit_code(), 0)
    return json.loads(process.output())


def check_routes(cluster: Cluster) -> None:
    for path, operations in json.loads(cluster.exchange("GET", "/openapi.json")[1])["paths"].items():
        for method in operations.keys() - {"get", "head", "options"}:
            route = f"{method.upper()} {path}"
            has_row = any(re.match(re.sub(r"\{\w+}", "[^/]+", route) + r"\?", request) for request in REQUESTS)
            assert has_row or any(re.fullmatch(pattern, route) for pattern in HARMLESS), (
                f"add {route} to REQUESTS or HARMLESS"
            )


def check_plain_calls(cluster: Cluster, names: dict[str, object]) -> None:
    erase = f"erase /v1/inboxes/gallery/2?inbox={names['gallery']} --at-most 1 --dry-run"
    assert "still wait in 'detect'" in refusal_of(cluster, "command", erase)
    equal(refusal_of(cluster, "command", "erase 2.png --at-most 1 --dry-run"), "")
    equal(refusal_of(cluster, "s3", "GET /detect/2.png"), "")
    document = '<Delete xmlns="urn:s3">\n <Object xmlns="urn:s3"><Key>2.png</Key></Object><Quiet>true</Quiet>\n</Delete>'
    equal(refusal_of(cluster, "s3", f"POST /detect?delete | {document}"), "")
    for request in REQUESTS:
        with_body = request if " | " in request else request + " | {}"
        equal((request, refusal_of(cluster, "http", Template(with_body).substitute(names))), (request, ""))
    equal(state_of(cluster)[0], [])


@pytest.mark.workers(("command", *MODULES))
def test_destructive_call_uses_all_of_its_input_or_refuses(scenario: Scenario) -> None:
    # Without keys, S3 needs no signature.
    # An undo needs the history.
    with Cluster(
        scenario.cluster.helio, scenario.folder / "cluster", scenario.cluster.shape.pinned(history=True, nodes=1, keys=False)
    ) as cluster:
        names = fill(cluster)
        before = state_of(cluster)
        wrong = []
        for entrance in ("command", "http", "s3") if scenario.kind == "command" else (scenario.kind,):
            rows = TABLE["python" if entrance == "asyncio" else entrance]
            refusals = refusals_of(scenario, cluster, entrance, [Template(call).substitute(names) for call, _ in rows])
            wrong += [
                f"{call}: {said or 'it succeeded'}"
                for (call, why), said in zip(rows, refusals)
                if not re.search(why, said)
            ]
        assert not wrong, "\n".join(wrong)
        equal(state_of(cluster), before)
        if scenario.kind == "command":
            check_routes(cluster)
            check_plain_calls(cluster, names)
